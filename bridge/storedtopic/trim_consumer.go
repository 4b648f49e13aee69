package storedtopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// recentAckAge is how old the last ack of a busy subscription can be.
const recentAckAge = 250 * time.Millisecond

// errListChanged means that a list of consumers may be incomplete or outdated.
var errListChanged = errors.New("the list has changed, or the servers disagree about it")

// consumerActivity says how likely a subscription is to have requeued messages. A purge makes JetStream forget that
// messages were requeued, in every consumer whose filter overlaps the purge (see TestPurgeForgetsNak in
// test/natsserver). JetStream does not report which unacked messages are requeued.
type consumerActivity int

const (
	settled consumerActivity = iota // no message is unacked, so none is requeued
	busy                            // a client is acking messages, and would soon receive any requeued ones
	waiting                         // the clients are slow, or have disconnected and requeued their messages
	pinned                          // only as a limit: as waiting, and also move pins (trim_pinned.go)
)

// trimmedSubscription is the state of one consumer of the stream.
type trimmedSubscription struct {
	info       *jetstream.ConsumerInfo
	filters    []string
	floor      uint64 // the subscription needs no message up to this sequence
	hasBacklog bool   // can be false for a moment after a message was stored
	activity   consumerActivity
	isInDoubt  bool // the floor that NATS reports may be too high; see checkpoint.go

	// The following fields are set by sweepPinned.
	unpinnedFloor uint64 // the floor that the subscription would have without its pins
	moveErr       error  // why a pin could not be moved
}

func (t *trimmer) newSubscription(info *jetstream.ConsumerInfo) trimmedSubscription {
	s := trimmedSubscription{
		info: info, filters: info.Config.FilterSubjects, floor: stream.AckFloor(info),
		hasBacklog: info.NumAckPending > 0 || info.NumPending > 0,
	}
	if len(s.filters) == 0 {
		s.filters = []string{cmp.Or(info.Config.FilterSubject, ">")}
	}
	switch ackedAt := info.AckFloor.Last; {
	case info.NumAckPending == 0:
	case ackedAt != nil && info.TimeStamp.Sub(*ackedAt) < recentAckAge:
		s.activity = busy
	default:
		s.activity = waiting
	}
	return s
}

func (s *trimmedSubscription) overlaps(filter string) bool {
	return slices.ContainsFunc(s.filters, func(f string) bool { return router.Overlap(f, filter) })
}

// listSubscriptions sets r.subs. In a log, only durable subscriptions count.
func (r *trimRound) listSubscriptions(s jetstream.Stream) error {
	infos, err := r.cfg.listConsumers(r.ctx, s, func(name string) bool { return !r.stream.isLog() || isDurableConsumer(name) })
	if err != nil {
		return err
	}
	for _, info := range infos {
		r.subs = append(r.subs, r.newSubscription(info))
	}
	return r.limitToCheckpoints()
}

// listConsumers returns every wanted consumer that exists throughout the call, or an error. A purge would delete the
// messages of an unlisted consumer.
func (c *Config) listConsumers(ctx context.Context, s jetstream.Stream, isWanted func(name string) bool) (list []*jetstream.ConsumerInfo, _ error) {
	streamName := s.CachedInfo().Config.Name
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	// This list lacks the name of a consumer that has no leader, and can skip one if it changes between two pages.
	infos, lister := make(map[string]*jetstream.ConsumerInfo), s.ListConsumers(ctx)
	for info := range lister.Info() {
		infos[info.Name] = info
	}
	names, err := c.Broker.ConsumerNames(ctx, streamName)
	if err = errors.Join(lister.Err(), err); err != nil {
		return nil, err
	}
	// The names come from the leader of the cluster, which may not know yet that it has been replaced. The leader of
	// the stream has its own count.
	if s.CachedInfo().Config.Replicas > 1 {
		if info, err := c.Streams.StreamInfo(ctx, streamName); err != nil || info.State.Consumers > len(names) {
			return nil, cmp.Or(err, errListChanged)
		}
	}
	for _, name := range names {
		if !isWanted(name) {
			continue
		}
		if infos[name] == nil {
			// "Not found" is an error too, because a server that is starting says that of an existing consumer.
			consumer, err := c.Broker.JS.Consumer(ctx, streamName, name)
			if err != nil {
				return nil, fmt.Errorf("reading consumer %s: %w", name, err)
			}
			infos[name] = consumer.CachedInfo()
		}
		list = append(list, infos[name])
	}
	return list, nil
}
