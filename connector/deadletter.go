package connector

import (
	"errors"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// mostFailures bounds how many messages a node remembers that clients failed at, twice: the older half is forgotten first. A message that is
// forgotten gets more tries, never fewer.
const mostFailures = 50_000

// failures counts how often clients failed at messages, in memory: JetStream's own count rises with every prefetch. The zero value is
// empty; its methods are safe for concurrent use.
type failures struct {
	mu            sync.Mutex
	recent, older map[failed]int // guarded by mu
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

// count returns how often clients failed at a message, by being added to that.
func (fs *failures) count(at failed, more int) int {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	n := fs.recent[at] + fs.older[at] + more
	if n == 0 {
		return 0
	}
	delete(fs.older, at)
	if fs.recent == nil || len(fs.recent) >= mostFailures {
		fs.recent, fs.older = make(map[failed]int), fs.recent
	}
	fs.recent[at] = n
	return n
}

// forget forgets messages that are settled.
func (fs *failures) forget(s *subscription, ds []stream.Delivery) {
	fs.mu.Lock()
	defer fs.mu.Unlock()
	if len(fs.recent)+len(fs.older) == 0 {
		return
	}
	for _, d := range ds {
		delete(fs.recent, s.failed(d))
		delete(fs.older, s.failed(d))
	}
}

// fail notes that the client failed at a message, and says whether that was once too often.
func (s *subscription) fail(d stream.Delivery) bool {
	n := s.conn.srv.failures.count(s.failed(d), 1)
	return s.maxDeliveries > 0 && n >= s.maxDeliveries && !redo.IsDead(s.route)
}

// bury has a message moved to the dead-letter queue. What cannot be moved comes again, after the largest delay, and its next failure is one
// too many again. done, if not nil, is called when JetStream has the one or the other; it must not block.
func (s *subscription) bury(d stream.Delivery, reason redo.Reason, done func(error)) {
	srv := s.conn.srv
	if done == nil {
		done = func(error) {}
	}
	srv.backend.Bury(redo.Letter{Delivery: d, From: s.route, Reason: reason, Done: func(err error) {
		switch {
		case err == nil:
			srv.deadLetters[reason].Add(1)
			srv.failures.forget(s, []stream.Delivery{d})
		case errors.Is(err, redo.ErrLate): // Other work has had it, most likely the same move.
			err = nil
		case !errors.Is(err, stream.ErrStopped) && !errors.Is(err, redo.ErrInDoubt): // Else it is moved later, or comes again.
			srv.log.Warn("a dead letter cannot be moved and comes again", "destination", s.route.Prefix()+s.route.Channel, "err", err)
			srv.backend.ConfirmNack([]stream.Delivery{d}, func(stream.Delivery) time.Duration { return srv.cfg.Queues.RedeliveryDelayMax }, done)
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
