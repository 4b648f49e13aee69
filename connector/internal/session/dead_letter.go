package session

import (
	"github.com/hashicorp/golang-lru/v2/simplelru"

	"errors"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// maxTrackedMessages limits the number of messages whose failures a node counts. The least recently used count is
// dropped first, so a message may get more attempts than configured, but never fewer.
const maxTrackedMessages = 100_000

// failures counts in memory how often clients failed to process each message. JetStream's delivery count cannot be used,
// because it also rises when a prefetched message is requeued. The zero value is ready and safe for concurrent use.
type failures struct {
	mu     sync.Mutex
	counts *simplelru.LRU[failed, int] // guarded by mu; nil until the first failure
}

// count adds more to the count of a message and returns the new count.
func (fs *failures) count(key failed, more int) int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.counts == nil {
		fs.counts, _ = simplelru.NewLRU[failed, int](maxTrackedMessages, nil) // It fails only if the size is not positive.
	}
	n, _ := fs.counts.Get(key)
	if more != 0 {
		fs.counts.Add(key, n+more)
	}
	return n + more
}

// forget drops the counts of messages that have been acked or dead-lettered.
func (fs *failures) forget(s *subscription, ds []stream.Delivery) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if fs.counts == nil || fs.counts.Len() == 0 {
		return
	}
	for _, d := range ds {
		fs.counts.Remove(s.failed(d))
	}
}

// failed is a message that a client failed at, of a queue or of a durable subscription. A queue that is made anew begins its sequences again.
type failed struct {
	pattern  router.Pattern
	channel  string
	durable  bridge.DurableID
	sequence uint64
	stored   int64 // in ns since the epoch
}

func (s *subscription) failed(d stream.Delivery) failed {
	at, _ := message.PositionOf(d.Reply)
	return failed{s.route.Pattern, s.route.Channel, s.durable, d.Sequence, at.Stored.UnixNano()}
}

// fail notes that the client failed at a message, and says whether that was once too often.
func (s *subscription) fail(d stream.Delivery) bool {
	n := s.conn.env.failures.count(s.failed(d), 1)
	return s.maxDeliveries > 0 && n >= s.maxDeliveries && !redo.IsDead(s.route)
}

// bury has a message moved to the dead-letter queue. What cannot be moved comes again, after the largest delay, and its next failure is one
// too many again. done, if not nil, is called when JetStream has the one or the other; it must not block.
func (s *subscription) bury(d stream.Delivery, reason redo.Reason, done func(error)) {
	env := s.conn.env
	if done == nil {
		done = func(error) {}
	}
	env.Backend.Bury(redo.Letter{Delivery: d, From: s.route, Reason: reason, Done: func(err error) {
		switch {
		case err == nil:
			env.Stats.DeadLetters[reason].Add(1)
			env.failures.forget(s, []stream.Delivery{d})
		case errors.Is(err, redo.ErrLate): // Other work has had it, most likely the same move.
			err = nil
		case !errors.Is(err, stream.ErrStopped) && !errors.Is(err, redo.ErrInDoubt): // Else it is moved later, or comes again.
			env.Logs.Log.Warn("a dead letter cannot be moved and comes again", "destination", s.route.Prefix()+s.route.Channel, "err", err)
			env.Backend.ConfirmNack([]stream.Delivery{d}, func(stream.Delivery) time.Duration { return env.Queues.RedeliveryDelayMax }, done)
			return
		}
		done(err)
	}})
}

// dead are the messages that a NACK makes dead letters, and why; the others come again.
func (s settlement) dead(ds []stream.Delivery) (dead, again []stream.Delivery, reason redo.Reason) {
	switch {
	case !s.unwanted:
		reason = redo.Nacked
	case redo.IsDead(s.sub.route):
		return nil, ds, 0 // There is nowhere else to go.
	default:
		return ds, nil, redo.Unwanted
	}
	for _, d := range ds {
		if s.sub.fail(d) {
			dead = append(dead, d)
		} else {
			again = append(again, d)
		}
	}
	return dead, again, reason
}
