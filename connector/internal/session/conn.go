package session

import (
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/outbox"
	"github.com/natstomp/natstomp/connector/internal/receipts"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// Conn is one client's session. serve runs on the reader goroutine, starts the writer and joins it.
type Conn struct {
	// Immutable.
	env        *Env
	owner      Owner
	net        net.Conn
	via        traffic.Transport
	id         string // names the connection to operators, and as the origin of messages; first part of its message ids
	log        *slog.Logger
	audit      *slog.Logger
	hooks      *Hooks
	public     any  // what the host program knows of it
	refused    bool // above limits.connections: the handshake is answered with an ERROR
	writer     sync.WaitGroup
	work       sync.WaitGroup // work in the background, joined by the reader
	wake       chan struct{}  // tells the writer that there is something to do
	read       socket.Reader
	unfinished socket.Memory
	stall      socket.StallGuard
	traffic    traffic.Counters
	began      time.Time

	// Owned by the reader; subs is changed by enroll and withdraw only.
	dec       *frame.Decoder
	connected bool
	session   string
	identity  string                   // whose durable subscriptions and x-dedup-ids these are; the name in who
	handshake handshake                // of a WebSocket, until CONNECT
	subs      map[string]*subscription // by id, or by destination for a 1.0 client without ids
	byIndex   map[uint32]*subscription
	gone      map[uint32]uint64 // ended subscriptions: the newest message of each
	forgotten uint32            // up to this one gone does not have them any more
	lastIndex uint32
	noLocal   int // subscriptions with no-local
	txs       map[string]*transaction
	txBytes   int
	locals    map[local]*subscription // by destination
	routes    map[string]router.Route // parsed destinations of SENDs
	acked     [1]stream.Delivery      // room for what an ACK covers
	published bool                    // a SEND that is not stored may not have reached NATS yet
	tokens    string                  // begins the reply-to of every request that this connection answers
	span      trace.Span              // of the SEND that is being handled; nil: it has none
	rate      frameRate
	maxBody   int // of the frames that are read

	sender backend.Sender

	// Written by the reader before CONNECTED, read by others only afterwards.
	version frame.Version
	beat    time.Duration // the writer's effective heart-beat interval, 0: none

	rights atomic.Pointer[authz.Session] // nil: everything is allowed

	queueSubs atomic.Int32 // queue subscriptions, to save a lock where there are none
	failed    atomic.Bool  // the last frame is in the outbox, or the socket is gone; set with mu held

	mu           sync.Mutex
	shown        identity                     // guarded by mu
	left         bool                         // guarded by mu; it is shown no more
	metadata     map[string]string            // guarded by mu; what the host program knows of it
	turn         chan struct{}                // guarded by mu; has a token while a hook runs, nil before the first one
	who          auth.Identity                // guarded by mu
	expiry       *time.Timer                  // guarded by mu; ends the session, nil: nothing does
	out          outbox.Outbox[*subscription] // guarded by mu
	receipts     receipts.Queue               // guarded by mu
	fault        error                        // guarded by mu; why the server ended the session
	lost         []autoAck                    // guarded by mu; deliveries that were dropped unwritten
	broken       bool                         // guarded by mu; the client left without a word
	revoked      bool                         // guarded by mu; the session has lost what it rests on, or was dismissed
	queues       map[*subscription]struct{}   // guarded by mu; queue subscriptions that pull
	unacked      int                          // guarded by mu; messages that the client holds
	unackedBytes int                          // guarded by mu; octets of those
	requests     map[*request]struct{}        // guarded by mu; that wait for an answer
	asked        map[uint64]openRequest       // guarded by mu; that this connection has to answer, by number

	lastRequest uint64 // guarded by mu; number of the newest of those

	deaf, stalled still  // guarded by mu; for memory_limit: what the client takes and sends
	atPause       uint64 // guarded by mu; octets written when publishers were paused last

	starved bool          // guarded by mu; a pull waits for room in the connection's limits
	waits   *subscription // guarded by mu; whose turn it is when there is room in the limits on unacknowledged messages
}

// Owner counts and indexes the connections of a server. Package registry implements it. A connection calls these methods
// from its reader goroutine and holds no lock while it does.
type Owner interface {
	// AcquireUserSlot counts c against limits.connections_per_user, or returns an error if the user has reached it.
	AcquireUserSlot(c *Conn, user string) error
	// ReleaseUserSlot undoes AcquireUserSlot. It does nothing if c has no such slot.
	ReleaseUserSlot(c *Conn)
	// ReleaseSlot stops counting c against limits.connections, because c only waits for its peer to close.
	ReleaseSlot(c *Conn)
	// Register makes c reachable by its id and by its user, which may be empty.
	Register(c *Conn, user string)
	// Unregister undoes Register.
	Unregister(c *Conn, user string)
}

// NewConn returns the connection for a new socket; Serve runs it. The request is the one that opened a WebSocket, or nil.
// If refused is set, the server is at limits.connections, and CONNECT is answered with an ERROR.
func NewConn(env *Env, owner Owner, nc net.Conn, upgrade *http.Request, refused bool) *Conn {
	c := &Conn{
		env:     env,
		owner:   owner,
		net:     nc,
		via:     traffic.TransportOf(nc),
		id:      headers.NewConnectionID(),
		log:     env.Logs.LogLimiter.Logger(env.Logs.Log, socket.RemoteIP(nc)).With("remote", nc.RemoteAddr().String()),
		audit:   env.Logs.AuditLimiter.Logger(env.Logs.Audit, socket.RemoteIP(nc)).With("remote", nc.RemoteAddr().String()),
		hooks:   &env.Hooks,
		refused: refused,
		wake:    make(chan struct{}, 1),
		subs:    make(map[string]*subscription),
		byIndex: make(map[uint32]*subscription),
		gone:    make(map[uint32]uint64),
		txs:     make(map[string]*transaction),
		routes:  make(map[string]router.Route),
		queues:  make(map[*subscription]struct{}),
		sender:  env.Backend.NewSender(),
		began:   time.Now(),
	}
	c.handshake, c.public = env.handshakeOf(upgrade), env.NewHandle(c)
	c.receipts.SpaceFreed.L = &c.mu
	c.stall = socket.NewStallGuard(nc, env.Limits.WriteStall)
	c.read = socket.NewReader(nc, &c.traffic.BytesIn, &c.unfinished, c.began.Add(env.Limits.ConnectTimeout))
	if c.via == traffic.Local {
		c.hooks = &noHooks
	} else {
		c.unfinished.Budget = env.MemoryBudget
	}
	c.dec = frame.NewDecoder(&c.read, env.handshakeLimits())
	return c
}

// Serve runs the session to its end.
func (c *Conn) Serve() {
	c.writer.Add(1)
	go func() {
		defer c.writer.Done()
		c.writeLoop()
	}()
	receipt, err := c.readLoop()
	c.read.MarkDone()
	c.dec, c.txs = nil, nil // Others may wait for the memory.
	c.unfinished.ReleaseAll()
	c.finish(receipt, err)
}

// readLoop handles frames until one fails or the peer leaves. It returns the receipt header of the frame that failed.
func (c *Conn) readLoop() (receipt string, err error) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic in a session", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	var f frame.Frame
	for {
		if c.connected && int64(c.maxBody) != c.env.MaxBody.Load() {
			c.setLimits()
		}
		err := c.dec.Decode(&f)
		if err == nil {
			c.traffic.CountReceived(f.Command)
			c.read.FrameComplete = true
			if !c.admit(&f) {
				err = os.ErrDeadlineExceeded
			}
		}
		switch {
		case err == nil && c.failed.Load():
			err = errFailed // What came in one read with the frame that failed.
		case err == nil:
			err = c.handle(&f)
		}
		if err != nil {
			return c.receiptOf(&f), c.explain(err)
		}
	}
}

// explain says what the end of reading means.
func (c *Conn) explain(err error) error {
	if listen.Stalled(c.net) {
		c.cutSlow()
		return ErrAborted
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return c.explainLimit(err)
	}
	switch {
	case c.failed.Load():
		return errFailed
	case c.read.IsInterrupted():
		return ErrStopping
	case c.connected:
		err := fmt.Errorf("%w for %v, twice the interval of its heart-beats", errTimeout, c.read.IdleTimeout)
		c.audit.Info("client.timeout", "session", c.session, "interval", (c.read.IdleTimeout / 2).String(), "reason", err.Error())
		return err
	case c.traffic.BytesIn.Load() == 0: // A probe of the port.
		return fmt.Errorf("%w for limits.connect_timeout (%v)", errTimeout, c.env.Limits.ConnectTimeout)
	}
	return clienterr.Newf("no complete CONNECT frame within limits.connect_timeout (%s); a frame ends with a NUL octet",
		c.env.Limits.ConnectTimeout)
}

// receiptOf is the receipt header of a frame, as far as it was decoded.
func (c *Conn) receiptOf(f *frame.Frame) string {
	r, _ := f.Lookup("receipt")
	if len(r) > c.env.Limits.ID && c.env.Limits.ID > 0 {
		return ""
	}
	return string(r)
}

// fail puts the ERROR for err into the outbox as its last frame; none where err has nothing to tell, or is that the server stops. c.mu is
// held.
func (c *Conn) fail(err error, receipt string) {
	if c.failed.Load() {
		return
	}
	c.failed.Store(true)
	c.fault = err
	if e := clienterr.From(err); !stops(err) && e.Text != "" {
		c.env.Metrics.Failed(clienterr.Reason(e))
		last := clienterr.Encode(c.version, e, receipt)
		c.out.Commit(frame.Error, 1, append(c.out.Buffer(len(last)), last...))
	}
	c.out.Closed = true
	c.receipts.SpaceFreed.Broadcast()
	c.read.Interrupt()
}

// Fail is fail for faults that do not belong to a frame of the client.
func (c *Conn) Fail(err error) {
	c.mu.Lock()
	c.fail(err, "")
	c.mu.Unlock()
	c.kick()
}

// mute drops what is not written and accepts nothing more. c.mu is held.
func (c *Conn) mute() {
	c.out.Closed = true
	c.lost = append(c.lost, c.out.Discard()...)
	c.receipts.SpaceFreed.Broadcast()
}

// kick wakes the writer.
func (c *Conn) kick() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// background runs f on a goroutine that finish joins.
func (c *Conn) background(f func()) { c.work.Go(f) }

// setLimits holds the frames of a connected client to the limits.
func (c *Conn) setLimits() {
	l := &c.env.Limits
	c.maxBody = int(c.env.MaxBody.Load())
	c.dec.SetLimits(frame.Limits{
		Headers: l.Headers, HeaderLine: int(l.HeaderLine), HeaderBytes: int(l.HeaderBytes), Body: c.maxBody,
	})
}

// explainLimit names the limit that was passed where that is not the one of the configuration with the decoder's name: for
// the lines of a CONNECT, and where NATS takes less.
func (c *Conn) explainLimit(err error) error {
	var limit *frame.LimitError
	if !errors.As(err, &limit) {
		return err
	}
	switch {
	case limit.Name == "header_line" && !c.connected:
		handshake := *limit
		handshake.Name = "passcode"
		return &handshake
	case limit.Name == "body" && limit.Max < int(c.env.Limits.Body):
		return clienterr.Newf("body too large, the NATS server takes no more than %d (max_payload, less room for headers)", limit.Max)
	}
	return err
}

// handshakeLimits hold until a client is connected. Whatever the longest line is, it is the one of a passcode or a token.
func (e *Env) handshakeLimits() frame.Limits {
	l := &e.Limits
	return frame.Limits{
		Headers:    l.Headers,
		HeaderLine: int(l.Passcode),
		Body:       int(e.MaxBody.Load()),
		Frame:      int(l.FrameBeforeConnect),
	}
}
