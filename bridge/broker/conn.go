package broker

import (
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

var (
	// ErrTimeout is returned when NATS does not respond in time. The message may or may not have arrived.
	ErrTimeout = errors.New("timed out waiting for NATS")
	// ErrStopped is returned when natstomp stops before the response arrives.
	ErrStopped = errors.New("stopped")
	// ErrUnavailable is returned when the connection to NATS is down, or broke during a publish. In the second case the
	// message may have arrived.
	ErrUnavailable = errors.New("NATS connection is down")
	// ErrTooLarge is returned when a message, including its headers, exceeds the server's max_payload.
	ErrTooLarge = errors.New("message too large")
	// ErrDenied is returned when natstomp's NATS user lacks the permission to publish or subscribe to a subject.
	ErrDenied = errors.New("permission denied by NATS")
)

// MaxPendingBytes limits how much nats.go buffers for one subscription while its handler is busy.
const MaxPendingBytes = 64 << 20

// maxPublishSubjectBytes limits a subject and its reply subject together. It is the server's default max_control_line,
// less the room for two sizes.
const maxPublishSubjectBytes = 4_096 - 32

// inboxIDLength is the number of random characters in the subject of a connection's inbox. Ten characters give 50
// random bits. A longer subject would cost throughput, because the reply subject is parsed three times for every stored
// message.
const inboxIDLength = 10

// Conn is one of natstomp's connections to NATS. It is safe for concurrent use. It extends *nats.Conn with:
//   - asynchronous requests that share one inbox (RequestAsync),
//   - flushes that share one round trip to the server (FlushAsync),
//   - a counter that changes with each reconnect (ReconnectGeneration).
//
// Its publish methods return ErrUnavailable if the network connection fails.
type Conn struct {
	*nats.Conn
	reconnectGuard  *reconnectGuard // detects reconnects; nil for an in-process connection, which cannot break
	denials         *denialTracker  // records permission errors; nil for an in-process connection
	barrier         *barrier        // extends each flush to the other nodes; nil outside of the embedded cluster
	firstMaxPayload int64
	// nodeLostAt is when a node of the embedded cluster last became unreachable, or nil.
	nodeLostAt atomic.Pointer[time.Time]

	// IsResponse distinguishes responses to RequestAsync from other messages sent to the same inbox. If it is nil,
	// every message is a response. It must be set before the first request.
	IsResponse func(*nats.Msg) bool
	// holdResponseUntilSynced delays a response until the acknowledged message is on disk. It then calls
	// releaseResponse with the result of the disk sync. If holdResponseUntilSynced is nil, responses are delivered
	// immediately.
	holdResponseUntilSynced func(m *nats.Msg, ticket fsync.Ticket, releaseResponse func(error))
	heldResponseCount       atomic.Int64 // number of responses delayed by holdResponseUntilSynced

	// largePublishMu makes the publishers of large messages wait for each other before they wait for the connection. A
	// small message then waits for one of them, and not for all.
	largePublishMu sync.Mutex

	flusher         flusher
	requests        requestTable
	responseTimeout time.Duration // how long a request or flush may wait for the server
	aborted         chan struct{} // closed by AbortPending
	abortOnce       sync.Once
	closed          chan struct{}
	closeOnce       sync.Once
	wg              sync.WaitGroup
}

// NewConn wraps a connection to an in-process server. Requests and flushes fail after timeout. The caller must close
// the Conn.
func NewConn(nc *nats.Conn, timeout time.Duration) (*Conn, error) {
	c := newConn(timeout)
	return c, c.start(nc)
}

func newConn(timeout time.Duration) *Conn {
	return &Conn{
		responseTimeout: timeout, aborted: make(chan struct{}), closed: make(chan struct{}),
		flusher: flusher{wake: make(chan struct{}, 1)},
	}
}

func (c *Conn) start(nc *nats.Conn) error {
	c.Conn = nc
	c.firstMaxPayload = nc.MaxPayload()
	// The inbox prefix must not be the usual "_INBOX", because natstomp treats a message with such a reply subject as a
	// request. Subscribers of a stored topic would then see this internal inbox in the reply-to header.
	c.requests.inboxPrefix = "_natstomp.a." + rand.Text()[:inboxIDLength] + "."
	sub, err := nc.Subscribe(c.requests.inboxPrefix+">", c.handleResponse)
	if err != nil {
		return err
	}
	c.wg.Go(c.runFlushes)
	c.wg.Go(c.runRequestTimeoutLoop)
	// The inbox needs no buffer limit, because it gets only about one response for each pending request. See
	// forwardReply for the exception.
	return sub.SetPendingLimits(-1, -1)
}

// AbortPending fails all current and future requests and flushes with ErrStopped. It is called during shutdown.
// Published messages are still sent.
func (c *Conn) AbortPending() {
	c.abortOnce.Do(func() { close(c.aborted) })
	c.failRequests()
	c.wakeFlusher()
}

// Close closes the connection and fails all pending requests and flushes.
func (c *Conn) Close() {
	c.AbortPending()
	c.closeOnce.Do(func() {
		if c.Conn != nil {
			c.Conn.Close()
		}
		close(c.closed)
	})
	c.wg.Wait()
}

// ReconnectGeneration returns a counter that identifies the current network connection to an external NATS server. The
// counter increases after a connection breaks and before the next connection carries any data. For the embedded server
// it is always 0.
func (c *Conn) ReconnectGeneration() uint64 { return c.reconnectGuard.connGeneration() }

// TryBeginPublish reports whether the network connection is still the same as when ReconnectGeneration returned the
// given value. If it returns true, the caller may publish and must then call EndPublish. Until that call, the Conn does
// not reconnect. If it returns false, the caller must not call EndPublish.
func (c *Conn) TryBeginPublish(connGeneration uint64) bool {
	return c.reconnectGuard.tryBeginPublish(connGeneration)
}

// EndPublish marks the end of a publish for which TryBeginPublish returned true.
func (c *Conn) EndPublish(connGeneration uint64) { c.reconnectGuard.endPublish(connGeneration) }

func (c *Conn) isAborted() bool {
	select {
	case <-c.aborted:
		return true
	default:
		return false
	}
}

// MaxPayload is like nats.Conn.MaxPayload. On an in-process connection, it does not wait for a publish.
func (c *Conn) MaxPayload() int64 {
	if c.reconnectGuard == nil {
		return c.firstMaxPayload
	}
	return c.Conn.MaxPayload()
}

// Publish is like nats.Conn.Publish, but returns ErrUnavailable if the network connection fails.
func (c *Conn) Publish(subject string, data []byte) error {
	return mapPublishError(c.Conn.Publish(subject, data))
}

// minLargePublishBytes is the size of a body from which PublishMsg takes Conn.largePublishMu.
const minLargePublishBytes = 8 << 10

// PublishMsg is like nats.Conn.PublishMsg, but returns ErrUnavailable if the network connection fails. It returns
// ErrTooLarge if the subjects of m would make the server close the connection.
func (c *Conn) PublishMsg(m *nats.Msg) error {
	if len(m.Subject)+len(m.Reply) > maxPublishSubjectBytes {
		return ErrTooLarge
	}
	if len(m.Data) >= minLargePublishBytes {
		c.largePublishMu.Lock()
		defer c.largePublishMu.Unlock()
	}
	return mapPublishError(c.Conn.PublishMsg(m))
}

// PublishRequest is like nats.Conn.PublishRequest, but returns ErrUnavailable if the network connection fails.
func (c *Conn) PublishRequest(subject, reply string, data []byte) error {
	return mapPublishError(c.Conn.PublishRequest(subject, reply, data))
}

// mapPublishError converts network errors of any kind to ErrUnavailable, and nats.ErrMaxPayload to ErrTooLarge. It
// returns other errors unchanged.
func mapPublishError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, nats.ErrMaxPayload):
		return ErrTooLarge
	}
	for _, nonNetworkErr := range []error{nats.ErrConnectionClosed, nats.ErrConnectionDraining, nats.ErrBadSubject, nats.ErrHeadersNotSupported} {
		if errors.Is(err, nonNetworkErr) {
			return err
		}
	}
	// Format the cause with %s instead of wrapping it. Otherwise callers could mistake a network error of the NATS
	// connection for an error of the STOMP client's connection.
	return fmt.Errorf("%w: %s", ErrUnavailable, err.Error())
}
