package bridge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// maxRelease bounds the sequences that release looks at for the durables of one stream. What is held beyond that comes after the
	// ack wait.
	maxRelease = 250_000
	// listTimeout bounds a list of streams or consumers at a start. The default is for one call, not for many pages.
	listTimeout = time.Minute
)

// release gives back what was held of the stream's durable subscriptions when the server ended: nobody holds it any
// more, and it must not wait for the ack wait, nor come behind newer messages.
func (s *store) release(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	var held []*jetstream.ConsumerInfo // All are listed first: the list has a time limit as a whole.
	err := s.b.eachConsumer(ctx, s.name, func(info *jetstream.ConsumerInfo) {
		if info.NumAckPending > 0 && strings.HasPrefix(info.Name, durablePrefix) {
			held = append(held, info)
		}
	})
	if err != nil {
		return err
	}
	spread := func(info *jetstream.ConsumerInfo) uint64 { return info.Delivered.Stream - info.AckFloor.Stream }
	slices.SortFunc(held, func(a, b *jetstream.ConsumerInfo) int { return cmp.Compare(spread(a), spread(b)) })
	budget := uint64(maxRelease)
	for _, info := range held {
		if spread(info) > budget {
			s.b.log.Warn("what was held comes again after the ack wait", "stream", info.Stream, "consumer", info.Name)
			continue
		}
		budget -= spread(info)
		if err := s.releaseOne(info); err != nil {
			return err
		}
	}
	return nil
}

// releaseOne sends a NAK for every sequence that may be pending. JetStream ignores those that are not; of the reply subject
// it looks at the sequence in the stream only, and that the delivery is not above the last nor at or below the ack floor.
func (s *store) releaseOne(info *jetstream.ConsumerInfo) error {
	first, last := info.AckFloor.Stream+1, info.Delivered.Stream
	prefix := "$JS.ACK." + info.Stream + "." + info.Name + ".1."
	suffix := "." + strconv.FormatUint(info.Delivered.Consumer, 10) + "." + strconv.FormatInt(info.Created.UnixNano(), 10) + ".0"
	held := make([]stream.Delivery, 0, last-first+1)
	for sequence := first; sequence <= last; sequence++ {
		held = append(held, stream.Delivery{Reply: prefix + strconv.FormatUint(sequence, 10) + suffix, Sequence: sequence})
	}
	if err := s.b.Streams.GiveBack(held); err != nil {
		return fmt.Errorf("giving back what %s of %s held: %w", info.Name, info.Stream, err)
	}
	return nil
}
