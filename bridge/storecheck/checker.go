package storecheck

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

const (
	// checkInterval is the time between two checks.
	checkInterval = 30 * time.Second
	// checkTimeout limits one check. The next check continues with the work that is left.
	checkTimeout = 2 * time.Minute
	// lostStreamWarningAge is how long a lost stream is reported. Nothing else would end such a warning.
	lostStreamWarningAge = 24 * time.Hour
)

// Config holds the dependencies of a Checker. All fields are required.
type Config struct {
	// Broker provides the connection to NATS, and the replica count that CONNECTED announces.
	Broker *broker.Broker
	// Bridge receives the warnings.
	Bridge *bridge.Bridge
	// Router maps destinations to subjects.
	Router *router.Router
	// Destinations holds the subject prefixes and the bindings.
	Destinations config.Destinations
	// Logger receives a record for each stream that the Checker changes.
	Logger *slog.Logger
}

// Checker checks natstomp's streams. It is not safe for concurrent use.
type Checker struct {
	cfg      Config
	warnings *warning.Set

	// The following fields hold the results of the previous check, by stream name.
	permanentStreams map[string]bool      // the streams of stored topics and session queues, which natstomp never deletes
	reachable        map[string]time.Time // the creation time of each stream that needs no further search for messages
	unreachable      map[string]string    // the text of each warning about unreachable messages
}

// New returns a Checker.
func New(cfg Config) *Checker { return &Checker{cfg: cfg, warnings: cfg.Bridge.Warnings} }

// Run checks the streams at once and then every 30 s, until ctx is done. Call it after Broker.ProbeJetStream has
// succeeded. While NATS is unavailable, the warnings stay as they are.
func (c *Checker) Run(ctx context.Context) {
	for {
		if err := c.check(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Logger.Debug("failed to check the streams", "err", err)
		}
		select {
		case <-time.After(checkInterval):
		case <-ctx.Done():
			return
		}
	}
}

func (c *Checker) check(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	list, err := c.listStreams(ctx)
	// A stream that is being migrated would look lost.
	if err = cmp.Or(err, c.cfg.Broker.CheckDataFormat("")); err != nil {
		return err
	}
	c.reportOffline(list.Offline)
	c.reportLost(list)
	c.checkBindings(ctx)
	return errors.Join(c.checkReachability(ctx, list.Streams), c.checkDurability(ctx, list.Streams), c.recheckOverlaps(ctx))
}

// listStreams returns natstomp's own streams and the streams that queues are bound to.
func (c *Checker) listStreams(ctx context.Context) (broker.StreamList, error) {
	listCtx, cancel := context.WithTimeout(ctx, checkInterval)
	defer cancel()
	list, err := c.cfg.Broker.ListStreams(listCtx, stream.InternalSubjects)
	if err != nil {
		return list, err
	}
	var otherNames []string
	if c.cfg.Broker.IsShared() {
		otherNames = broker.BucketStreams()
	}
	for _, binding := range c.cfg.Destinations.Bindings {
		if binding.Stream != "" && strings.HasPrefix(binding.Destination, router.Route{Pattern: router.Queues}.Prefix()) {
			otherNames = append(otherNames, binding.Stream)
		}
	}
	slices.Sort(otherNames)
	others := c.cfg.Broker.LookUpStreams(ctx, slices.Compact(otherNames))
	list.Streams, list.Offline = append(list.Streams, others.Streams...), append(list.Offline, others.Offline...)
	return list, errors.Join(ctx.Err(), c.cfg.Broker.CheckReady()) // Without a connection, all streams look offline.
}

// serverNoun returns the operator's word for the servers that store the streams.
func (c *Checker) serverNoun() string {
	if c.cfg.Broker.IsCluster() {
		return "nodes"
	}
	return "NATS servers"
}

func (c *Checker) reportOffline(names []string) {
	texts := make(map[string]string, len(names))
	for _, name := range names {
		texts[name] = "stream " + name + " is offline, so its messages are unavailable; start the " + c.serverNoun() + " that store it"
	}
	c.warnings.Replace(warning.OfflineStream, texts)
}

// reportLost reports the streams of stored topics and session queues that have disappeared since the previous check.
// The Bridge notices such a loss only when a client uses the stream. reportLost also clears old warnings about lost
// streams.
func (c *Checker) reportLost(list broker.StreamList) {
	current := make(map[string]bool)
	for _, info := range list.Streams {
		if storedtopic.IsUnusedStore(info) && !c.permanentStreams[info.Config.Name] {
			continue // It has nothing to lose, and a restore into a new server deletes it.
		}
		role, hasRole := bridge.RoleOfStream(&info.Config)
		if hasRole && role.Pattern == router.Store { // If only native clients use it, nothing else records it.
			_ = c.cfg.Broker.RecordStream(info.Config.Name) // A normal shutdown writes the file again.
		}
		if hasRole && role.Pattern != router.Queues || isSessionStream(&info.Config) && c.cfg.Bridge.SessionQueues.IsEnabled() {
			current[info.Config.Name] = true
		}
	}
	for name := range c.permanentStreams {
		if slices.Contains(list.Offline, name) {
			current[name] = true
		} else if !current[name] {
			c.warnings.RaiseLostStream(name)
		}
	}
	c.permanentStreams = current
	for _, w := range c.warnings.List() {
		if w.Kind == warning.LostStream && time.Since(w.Since) > lostStreamWarningAge {
			c.warnings.Clear(w.Kind, w.Key)
		}
	}
}

// isSessionStream reports whether natstomp created a stream for the session queues.
func isSessionStream(cfg *jetstream.StreamConfig) bool {
	return cfg.Name == sessionqueue.StreamName && cfg.Metadata[sessionqueue.MetadataKey] != ""
}

// hasInternalName reports whether a stream's name is one of those that natstomp uses for its internal data.
func hasInternalName(name string) bool {
	return strings.HasPrefix(name, "natstomp_") || slices.Contains(broker.BucketStreams(), name)
}
