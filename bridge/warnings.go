package bridge

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

// WarnOfOverlaps says which streams of others keep all subjects on which natstomp needs streams of its own: JetStream makes
// none that overlap, so that some patterns do not work beside such a stream, for example one that records everything.
func (b *Bridge) WarnOfOverlaps(ctx context.Context) error {
	queue, err := b.cfg.Router.Parse("/queue/x", router.Send)
	if err != nil {
		return err
	}
	for _, space := range [...]struct{ filter, lost string }{
		{queue.Subject[:len(queue.Subject)-1] + ">", "no queue can be made"},
		{b.cfg.Store.Subjects, "there are no stored topics"},
		{"_natstomp.>", "no queue can be made"},
	} {
		name, whole, err := b.storedTopics.keeper(ctx, space.filter, storeStream)
		if err != nil {
			return err
		}
		if whole {
			b.log.Warn("a stream that is not natstomp's keeps subjects that natstomp needs: "+space.lost+"; give that stream narrower subjects",
				"stream", name, "needed", space.filter)
		}
	}
	return nil
}

// oldDelays is the stream in which earlier versions kept delayed messages.
const oldDelays = "natstomp_delay"

// WarnOfOldStores names what an earlier version has stored and this one does not show where it was, with what to do about it.
func (b *Bridge) WarnOfOldStores(ctx context.Context) error {
	delayed, err := b.Streams.Info(ctx, oldDelays)
	if err == nil && delayed.State.Msgs > 0 {
		b.log.Warn("an earlier version has left delayed messages that nobody gets: send them again, then delete the stream with a NATS client", "stream", oldDelays, "messages", delayed.State.Msgs)
	}
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("looking for delayed messages: %w", err)
	}
	return b.warnOfOldTopics(ctx)
}

func (b *Bridge) warnOfOldTopics(ctx context.Context) error {
	s, err := b.cfg.Broker.JS.Stream(ctx, storeStream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	for _, topic := range b.cfg.Store.Topics {
		old := strings.TrimSuffix(b.cfg.Store.Subjects, ">") + topic
		var info *jetstream.StreamInfo
		if err == nil {
			info, err = s.Info(ctx, jetstream.WithSubjectFilter(old))
		}
		if err != nil {
			return fmt.Errorf("looking for messages on %s: %w", old, err)
		}
		now, err := b.Streams.Info(ctx, topicsStream)
		if len(info.State.Subjects) > 0 && (err != nil || info.State.FirstTime.Before(now.Created)) { // Else they were sent to /topic-store.
			b.log.Warn("a topic of destinations.stored_topics was stored elsewhere before: read those messages at /topic-store", "subject", old)
		}
	}
	return nil
}
