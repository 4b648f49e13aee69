package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// DurableQuery filters, sorts and pages the subscription list. Empty filters match all subscriptions.
type DurableQuery struct {
	search        string // Case-insensitive substring of the ID, name, owner, client ID or destination.
	host          HostFilter
	kind          string
	state         string // A key of durableStates.
	sortKey       string // One of the keys of durableComparators.
	offset, limit int
}

// durableComparators maps each sort key to its comparison function. Ties are sorted by name.
var durableComparators = map[string]func(a, b *adminapi.DurableSubscription) int{
	"name":          func(_, _ *adminapi.DurableSubscription) int { return 0 },
	"owner":         func(a, b *adminapi.DurableSubscription) int { return cmp.Compare(a.Owner, b.Owner) },
	"destination":   func(a, b *adminapi.DurableSubscription) int { return cmp.Compare(a.Destination, b.Destination) },
	"messages":      func(a, b *adminapi.DurableSubscription) int { return cmp.Compare(b.MessageCount, a.MessageCount) },
	"last_attached": func(a, b *adminapi.DurableSubscription) int { return a.LastActiveAt.Compare(b.LastActiveAt) },
	"oldest": func(a, b *adminapi.DurableSubscription) int {
		switch {
		case a.OldestMessageAt != nil && b.OldestMessageAt != nil:
			return a.OldestMessageAt.Compare(*b.OldestMessageAt)
		case a.OldestMessageAt != nil:
			return -1
		case b.OldestMessageAt != nil:
			return 1
		}
		return 0
	},
}

// durableStates maps each value of the filter "state" to its condition.
var durableStates = map[string]func(*adminapi.DurableSubscription) bool{
	"":         func(*adminapi.DurableSubscription) bool { return true },
	"attached": func(s *adminapi.DurableSubscription) bool { return s.IsAttached },
	"detached": func(s *adminapi.DurableSubscription) bool { return !s.IsAttached },
	"warning":  func(s *adminapi.DurableSubscription) bool { return s.Warning != "" },
}

// maxDurablesPerPage is the maximum number of subscriptions in one response.
const maxDurablesPerPage = 10_000

func parseDurableQuery(values url.Values) (DurableQuery, error) {
	q := DurableQuery{
		search: values.Get("search"), host: parseHostFilter(values), kind: values.Get("kind"), state: values.Get("state"),
		sortKey: cmp.Or(values.Get("sort"), "name"),
	}
	switch {
	case durableComparators[q.sortKey] == nil:
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid sort %q: must be name, owner, destination, messages, oldest or last_attached", q.sortKey)}
	case q.kind != "" && q.kind != adminapi.KindDurable && q.kind != adminapi.KindVirtualQueue:
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid kind %q: must be %s or %s", q.kind, adminapi.KindDurable, adminapi.KindVirtualQueue)}
	case durableStates[q.state] == nil:
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid state %q: must be attached, detached or warning", q.state)}
	}
	var err error
	if q.limit, err = intParam(values, "limit", 100, maxDurablesPerPage); err == nil {
		q.offset, err = intParam(values, "offset", 0, 1_000_000)
	}
	return q, err
}

// Page filters and sorts all in place, and returns the requested page. It does not set OfflineCount and
// UnresponsiveNodes.
func (q DurableQuery) Page(all []adminapi.DurableSubscription) adminapi.DurablePage {
	// Dots and slashes are equivalent in a destination.
	normalize := func(text string) string { return strings.ReplaceAll(strings.ToLower(text), "/", ".") }
	search := normalize(q.search)
	all = slices.DeleteFunc(all, func(s adminapi.DurableSubscription) bool {
		return !q.host.Matches(s.Host) || q.kind != "" && q.kind != s.Kind || !durableStates[q.state](&s) ||
			!slices.ContainsFunc([]string{s.ID, s.Name, s.Owner, s.ClientID, s.Destination}, func(text string) bool {
				return strings.Contains(normalize(text), search)
			})
	})
	slices.SortFunc(all, func(a, b adminapi.DurableSubscription) int {
		return cmp.Or(durableComparators[q.sortKey](&a, &b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	n := len(all)
	page := adminapi.DurablePage{Subscriptions: append([]adminapi.DurableSubscription{}, all[min(q.offset, n):min(q.offset+q.limit, n)]...), Total: n}
	for i := range all {
		if page.MessageCount += all[i].MessageCount; all[i].IsAttached {
			page.Attached++
		}
	}
	return page
}

func handlePurgeDurable(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.DurablePurgeResult, error) {
		lastSeq, err := intParam(r.URL.Query(), "last_seq", 0, math.MaxInt)
		if err != nil {
			return adminapi.DurablePurgeResult{}, err
		}
		return s.PurgeDurable(ctx, r.PathValue("id"), uint64(lastSeq))
	})
}
