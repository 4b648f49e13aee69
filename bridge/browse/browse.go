// Package browse shows what a stream holds and takes nothing, for queues with browser:true.
package browse

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// Receiver takes the messages of a queue that is looked at.
type Receiver interface {
	// Room is how many octets it takes now. Zero: none; Reader.Wake says when to ask again.
	Room() int
	// DeliverBrowsed hands over the part of a MESSAGE that begins with the destination header. It must not block, nor
	// keep or change tail. False: the receiver takes no more.
	DeliverBrowsed(tail []byte) bool
	// Lost says that the look ended early.
	Lost(err error)
}

// Reader shows the messages of a queue, or of another part of a stream, to one receiver and takes none. Its methods are safe for concurrent use.
type Reader struct {
	Config
	wake     chan struct{}
	stop     chan struct{}
	stopOnce sync.Once
	done     chan struct{}

	// Owned by run.
	next   uint64 // everything before is shown, or is not wanted
	last   uint64 // the end of the stream when the look began
	shown  int    // messages
	direct bool   // the stream can be read in batches
}

// Config says what a Reader shows to whom. All fields are required, but for First and Limit.
type Config struct {
	// Client and Broker are the way to the stream.
	Client *stream.Client
	Broker *broker.Broker
	// Stream is its name, Filters are the subjects of the messages in it.
	Stream  string
	Filters []string
	// First is the first message: what is before does not belong to the queue any more, or is not asked for.
	First uint64
	// Limit is how many messages are shown at most; 0: all.
	Limit int
	// View is how the receiver sees the messages.
	View     message.View
	Receiver Receiver
}

// Start begins to show what the stream holds now, those messages included that are delivered and not acknowledged; the last MESSAGE
// has the header browser:end. A stream that does not exist is shown as empty. The caller ends it with Stop.
func Start(cfg Config) (*Reader, error) {
	s := &Reader{Config: cfg, wake: make(chan struct{}, 1), stop: make(chan struct{}), done: make(chan struct{})}
	if !cfg.Client.Launch(s.run) {
		return nil, stream.ErrStopped
	}
	return s, nil
}

// subject is what the stream is asked for, and wanted whether a message that it has is one of the queue's.
func (s *Reader) subject() string {
	if len(s.Filters) == 1 {
		return s.Filters[0]
	}
	return ">"
}

func (s *Reader) wanted(subject string) bool {
	return len(s.Filters) == 1 || slices.ContainsFunc(s.Filters, func(filter string) bool { return router.Covers(filter, subject) })
}

// Wake says that the receiver may have room again. It does not block.
func (s *Reader) Wake() {
	select {
	case s.wake <- struct{}{}:
	default:
	}
}

// Halt ends the look and does not wait.
func (s *Reader) Halt() { s.stopOnce.Do(func() { close(s.stop) }) }

// Halted is closed after the last delivery.
func (s *Reader) Halted() <-chan struct{} { return s.done }

// Stop ends the look. It returns after the last delivery. There is nothing to give back: held is not called.
func (s *Reader) Stop(func() []stream.Delivery) {
	s.Halt()
	<-s.done
}

func (s *Reader) run() {
	defer close(s.done)
	if err := s.show(); err != nil && !errors.Is(err, stream.ErrStopped) {
		s.Receiver.Lost(fmt.Errorf("browsing %s: %w", s.Stream, err))
	}
}

func (s *Reader) show() error {
	st, err := s.Client.FindStream(s.Stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return s.end()
	}
	if err != nil {
		return err
	}
	state := st.CachedInfo().State
	s.direct = st.CachedInfo().Config.AllowDirect
	// The client library would take headers that a publisher has chosen for the word of a stream that is read directly.
	st.CachedInfo().Config.AllowDirect = false
	s.next, s.last = max(state.FirstSeq, s.First), state.LastSeq
	for more := state.Msgs > 0; more && s.next <= s.last && !s.enough(); {
		if err := s.room(); err != nil {
			return err
		}
		if more, err = s.page(st); err != nil {
			return err
		}
	}
	return s.end()
}

func (s *Reader) enough() bool { return s.Limit > 0 && s.shown >= s.Limit }

// end shows the MESSAGE that ends the look.
func (s *Reader) end() error {
	if err := s.room(); err != nil {
		return err
	}
	s.Receiver.DeliverBrowsed(message.AppendEnd(nil, s.View.Version, s.View.Destination))
	return nil
}

// room waits until the receiver has some.
func (s *Reader) room() error {
	for s.Receiver.Room() <= 0 {
		select {
		case <-s.wake:
		case <-s.stop:
			return stream.ErrStopped
		}
	}
	return nil
}

// page shows some more in turn with others who read much. It returns whether there may be more.
func (s *Reader) page(st jetstream.Stream) (more bool, err error) {
	end := s.Client.AwaitTurn(s.stop)
	if end == nil {
		return true, stream.ErrStopped
	}
	defer end()
	// Over an outage it goes on behind what was shown.
	err = s.Client.Retry(func(ctx context.Context) error {
		if s.direct {
			if more, err = s.batch(ctx); err != nil || more {
				return err
			}
		}
		// The batch may be from a server that does not have the newest messages yet: the word of the stream's leader counts.
		more = true
		for asked := 0; more && err == nil && asked < stream.BulkPage && s.Receiver.Room() > 0 && !s.enough(); asked++ {
			more, err = s.one(ctx, st)
		}
		return err
	})
	return more, err
}

// one shows the next message. It returns what page does.
func (s *Reader) one(ctx context.Context, st jetstream.Stream) (more bool, err error) {
	m, err := st.GetMsg(ctx, s.next, jetstream.WithGetMsgSubject(s.subject()))
	switch {
	case errors.Is(err, jetstream.ErrMsgNotFound), errors.Is(err, jetstream.ErrStreamNotFound): // An empty queue may be deleted.
		return false, nil
	case err != nil:
		return true, err
	case m.Sequence > s.last:
		return false, nil
	}
	return true, s.take(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}, m.Sequence, m.Time)
}

// take shows a message if it is wanted, and goes on behind it.
func (s *Reader) take(m *nats.Msg, seq uint64, at time.Time) error {
	if s.wanted(m.Subject) && !s.deliver(m, seq, at) {
		return stream.ErrStopped
	}
	s.next = seq + 1
	return nil
}

// deliver shows one message unless its time is over. False: the receiver takes no more.
func (s *Reader) deliver(m *nats.Msg, seq uint64, at time.Time) bool {
	x := message.Stored{Sequence: seq, Timestamp: at.UnixMilli()}
	now := time.Now().UnixMilli()
	if end := x.Expires(m.Header); end > 0 && end <= now {
		return true // JetStream is about to remove it.
	}
	if due := message.Due(m.Header); due > now {
		x.Due = due
	}
	s.shown++
	return s.Receiver.DeliverBrowsed(message.AppendTail(nil, s.View.Version, s.View.Destination, m, &x))
}
