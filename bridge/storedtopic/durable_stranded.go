package storedtopic

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

// reportStranded warns about the subscriptions whose client seems to have returned with another identity or naming.
// known lacks the times of the oldest messages, so reportStranded fetches them if it finds a candidate.
func (m *Manager) reportStranded(known map[string]map[string]Durable) {
	var subs []Durable
	for _, byConsumer := range known {
		subs = slices.AppendSeq(subs, maps.Values(byConsumer))
	}
	texts := m.findStranded(subs)
	if len(texts) > 0 {
		ctx, cancel := m.cfg.Streams.WithTimeout(stream.APITimeout)
		defer cancel()
		listing, err := m.ListDurables(ctx)
		if err != nil {
			return
		}
		texts = m.findStranded(listing.Subscriptions)
	}
	m.cfg.Warnings.Replace(warning.StrandedSubscription, texts)
}

// findStranded returns a text, by ID, for each subscription that had a backlog when another identity or naming created
// one with the same name and topic, and that has been unused since. A name that more than two subscriptions have is
// taken for one that each user has, unless the client-id forms a pair.
func (m *Manager) findStranded(subs []Durable) map[string]string {
	groups, texts, attached := map[[3]string][]Durable{}, map[string]string{}, m.AttachedDurables()
	for _, s := range subs {
		for _, client := range slices.Compact([]string{"", cmp.Or(s.ClientID, s.identity())}) {
			key := [3]string{s.Destination(), s.Name, client} // The destination includes the virtual host.
			groups[key] = append(groups[key], s)
		}
	}
	for _, pair := range groups {
		slices.SortFunc(pair, func(a, b Durable) int { return a.CreatedAt.Compare(b.CreatedAt) })
		older, newer := &pair[0], &pair[len(pair)-1]
		hasOtherClientID := older.ClientID != "" && newer.ClientID != "" && older.ClientID != newer.ClientID
		isOther := older.identity() != newer.identity() || older.info.Config.Metadata[namingKey] != newer.info.Config.Metadata[namingKey]
		if len(pair) == 2 && isOther && !hasOtherClientID && older.Backlog > 0 &&
			!older.OldestMessageAt.After(newer.CreatedAt) && !older.LastActiveAt.After(newer.CreatedAt) && !slices.Contains(attached, older.DurableKey) {
			texts[older.ID()] = fmt.Sprintf("%s of %.60q has %d messages, which the newer subscription of %.60q with the same name does not "+
				"receive; if the login or the header that names it has changed, consume them with the old one; see `natstomp subscriptions show %s`",
				older.describe(), older.identity(), older.Backlog, newer.identity(), older.ID())
		}
	}
	return texts
}

// identity returns the DurableID.Identity of s.
func (s *Durable) identity() string { return s.info.Config.Metadata[share.IdentityMetadataKey] }
