package broker

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

var (
	// ErrTimeout says that NATS did not answer in time; whether it has the message is not known.
	ErrTimeout = errors.New("NATS did not answer in time")
	// ErrStopped says that natstomp ended before the answer came.
	ErrStopped = errors.New("stopped")
	// ErrAway says that the link to NATS is down, or broke under a publish, which may have arrived.
	ErrAway = errors.New("NATS is away")
	// ErrTooLarge says that a message with its headers is above the server's max_payload.
	ErrTooLarge = errors.New("message too large")
	// ErrDenied says that NATS does not let natstomp's login publish or subscribe to a subject.
	ErrDenied = errors.New("denied by NATS")
)

// PendingBytes bounds what nats.go holds for one subscription while its handler works.
const PendingBytes = 64 << 20

// inboxSize gives 50 random bits. Each octet of a reply subject is parsed three times for each stored message.
const inboxSize = 10

// Conn is one of natstomp's connections to NATS: a *nats.Conn that has one inbox for the answers to all requests (RequestAsync),
// one round trip at a time for all who want to know that the server has what they sent (FlushAsync), and a number for each
// link that carried it (Generation). Its publishes fail with ErrAway where the link is at fault. It is safe for
// concurrent use.
type Conn struct {
	*nats.Conn
	link    *link    // nil where the server is in this process: nothing breaks
	refused *refused // nil where the server is in this process: nothing is refused

	// Accepts tells the answers to RequestAsync from what others send to the same inbox. Default: all are. It must be set
	// before the first request.
	Accepts func(*nats.Msg) bool
	// hold calls release when an answer may be given, or with what the disk has said; nil: at once.
	hold func(m *nats.Msg, release func(error))
	held atomic.Int64 // answers that may not be given yet

	flush     flusher
	requests  requests
	timeout   time.Duration // of requests and flushes
	abandoned chan struct{} // closed when nobody is to wait any more
	abandon   sync.Once
	closed    chan struct{}
	shut      sync.Once
	wg        sync.WaitGroup
}

// NewConn returns a connection to a server in this process. Who waits for an answer or a flush does so for timeout at
// most. The caller closes it.
func NewConn(nc *nats.Conn, timeout time.Duration) (*Conn, error) {
	c := newConn(timeout)
	return c, c.start(nc)
}

func newConn(timeout time.Duration) *Conn {
	return &Conn{
		timeout: timeout, abandoned: make(chan struct{}), closed: make(chan struct{}),
		flush: flusher{wake: make(chan struct{}, 1)},
	}
}

func (c *Conn) start(nc *nats.Conn) error {
	c.Conn = nc
	// No inbox of NATS's: who listens to a stored topic would show it as the reply-to of the message.
	c.requests.prefix = "_natstomp.a." + rand.Text()[:inboxSize] + "."
	sub, err := nc.Subscribe(c.requests.prefix+"*", c.receive)
	if err != nil {
		return err
	}
	c.wg.Go(c.runFlushes)
	c.wg.Go(c.runTimeouts)
	return sub.SetPendingLimits(-1, -1) // Bounded by what is asked for.
}

// Abandon ends all waiting, now and later, with ErrStopped, for the end of the program. What is published still goes out.
func (c *Conn) Abandon() {
	c.abandon.Do(func() { close(c.abandoned) })
	c.failRequests()
	c.kickFlush()
}

// Close ends the connection, and all that waits for it.
func (c *Conn) Close() {
	c.Abandon()
	c.shut.Do(func() {
		if c.Conn != nil {
			c.Conn.Close()
		}
		close(c.closed)
	})
	c.wg.Wait()
}

// Generation is the number of the link to an external NATS: it changes when the connection has broken, before it can carry
// anything again. For the embedded server it is always 0.
func (c *Conn) Generation() uint64 { return c.link.number() }

// Enter says whether that is still the generation, for a publish that follows; until Leave, the connection stays down if it
// breaks. Where it is not, Leave must not follow.
func (c *Conn) Enter(generation uint64) bool { return c.link.enter(generation) }

// Leave ends what Enter began.
func (c *Conn) Leave(generation uint64) { c.link.leave(generation) }

func (c *Conn) isAbandoned() bool {
	select {
	case <-c.abandoned:
		return true
	default:
		return false
	}
}

// Publish is that of *nats.Conn; ErrAway says that the link was at fault.
func (c *Conn) Publish(subject string, data []byte) error {
	return linkFault(c.Conn.Publish(subject, data))
}

// PublishMsg is that of *nats.Conn; ErrAway says that the link was at fault.
func (c *Conn) PublishMsg(m *nats.Msg) error { return linkFault(c.Conn.PublishMsg(m)) }

// PublishRequest is that of *nats.Conn; ErrAway says that the link was at fault.
func (c *Conn) PublishRequest(subject, reply string, data []byte) error {
	return linkFault(c.Conn.PublishRequest(subject, reply, data))
}

// linkFault tells a publish that failed for the link, whatever its socket said, from others.
func linkFault(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrMaxPayload):
		return ErrTooLarge
	}
	for _, other := range []error{nats.ErrConnectionClosed, nats.ErrConnectionDraining, nats.ErrBadSubject, nats.ErrHeadersNotSupported} {
		if errors.Is(err, other) {
			return err
		}
	}
	return fmt.Errorf("%w: %s", ErrAway, err.Error()) // Not wrapped: a fault of this link is none of the client's.
}
