package redo

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// mostLetters and mostOctets bound what is moved at a time.
	mostLetters, mostOctets = 100, 4 << 20
	// mostWaiting bounds those that wait to be moved.
	mostWaiting = 10_000
)

var errBusy = errors.New("too many dead letters at once")

// Reason is why a message is a dead letter.
type Reason uint8

// The reasons.
const (
	Nacked   Reason = iota // The client gave it back queues.max_deliveries times.
	Unwanted               // The client gave it back with requeue:false.
	TimedOut               // It was held too long, as often.
	Returned               // queues.max_returns connections were lost over it.
	Reasons                // How many there are.
)

// String is the reason as x-dead-letter-reason shows it.
func (r Reason) String() string { return [Reasons]string{"nack", "requeue", "timeout", "returned"}[r] }

// Letter is a message that goes to the dead-letter queue of where it was.
type Letter struct {
	stream.Delivery
	// From is the destination that was subscribed to.
	From router.Route
	// Reason says why.
	Reason Reason
	// Done is called when it is there, or with the fault: then it is where it was, and still to be settled, unless that is ErrLate. It must
	// not block.
	Done func(error)
}

// IsDead says that a channel is a dead-letter queue's. It has none of its own.
func IsDead(route router.Route) bool {
	return route.Pattern == router.Queues && strings.HasPrefix(route.Channel, bridge.DeadLetterRoot)
}

// Bury moves a message to its dead-letter queue. It does not block.
func (r *Redo) Bury(l Letter) {
	var err error
	r.mu.Lock()
	switch {
	case r.life.Err() != nil:
		err = stream.ErrStopped
	case len(r.letters) >= mostWaiting:
		err = errBusy
	default:
		r.letters = append(r.letters, l)
		if !r.moving {
			r.moving = true
			r.wg.Go(r.buryAll)
		}
	}
	r.mu.Unlock()
	if err != nil {
		l.Done(err)
	}
}

// buryAll moves letters, all that wait at a time, until none is left.
func (r *Redo) buryAll() {
	for {
		r.mu.Lock()
		n, octets := 0, 0
		for n < len(r.letters) && n < mostLetters && (n == 0 || octets+r.letters[n].Size <= mostOctets) {
			octets += r.letters[n].Size
			n++
		}
		batch := r.letters[:n:n]
		r.letters = r.letters[n:]
		r.moving = n > 0
		r.mu.Unlock()
		if n == 0 {
			return
		}
		r.bury(batch)
	}
}

// bury moves letters, those together that can be.
func (r *Redo) bury(batch []Letter) {
	if r.life.Err() != nil {
		for _, l := range batch {
			l.Done(stream.ErrStopped)
		}
		return
	}
	w := Work{Since: time.Now()}
	var ready []Letter
	ctx, cancel := r.cfg.Bridge.Streams.Within(r.cfg.Timeout)
	from := make(sources)
	for _, l := range batch {
		s, err := r.deadLetter(ctx, l, from)
		switch {
		case err == nil:
			w.Sends = append(w.Sends, s)
		case errors.Is(err, jetstream.ErrMsgNotFound):
			r.cfg.Logger.Info("a message does not become a dead letter: it has expired, or was removed", "channel", l.From.Channel, "sequence", l.Sequence)
		default:
			l.Done(fmt.Errorf("reading a dead letter: %w", err))
			continue
		}
		w.Acks, ready = append(w.Acks, l.Delivery), append(ready, l)
	}
	cancel()
	if len(ready) == 0 {
		return
	}
	err := r.Do(w)
	if err != nil && len(ready) > 1 && !errors.Is(err, ErrInDoubt) {
		for i := range ready { // One that is not possible keeps the others from nothing.
			r.bury(ready[i : i+1])
		}
		return
	}
	for _, l := range ready {
		l.Done(err)
	}
}

// deadLetter is what is stored of a message in its dead-letter queue, which is made if need be.
func (r *Redo) deadLetter(ctx context.Context, l Letter, from sources) (s bridge.Send, err error) {
	at, ok := message.PositionOf(l.Reply)
	if !ok {
		return s, jetstream.ErrMsgNotFound
	}
	m, err := r.read(ctx, from, at)
	if err != nil {
		return s, err
	}
	channel := l.From.Channel
	if l.From.Wildcard {
		if channel, ok = r.cfg.Router.Channel(l.From.Pattern, m.Subject); !ok {
			return s, fmt.Errorf("no destination has the subject of message %d of %s", at.Sequence, at.Stream)
		}
	}
	if s.Route, err = r.cfg.Router.Parse("/queue/"+bridge.DeadLetterRoot+channel, router.Send); err != nil {
		return s, err
	}
	s.Stored, s.Body = message.DeadLetterHeaders(m.Header, l.Reason.String(), l.From.Prefix()+strings.ReplaceAll(channel, ".", "/")), m.Data
	return s, r.cfg.Bridge.EnsureQueue(s.Route, true)
}
