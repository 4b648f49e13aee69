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

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/connector/internal/socket"
	"github.com/natstomp/natstomp/connector/logging"
)

// Conn is the server side of one connection. The package comment describes its goroutines and its lock.
type Conn struct {
	// Initialized by NewConn.
	env             *Env
	owner           Owner
	netConn         net.Conn
	transport       Transport
	nats            *natsState // nil for a STOMP client
	id              string     // shown in the admin API; also the first part of every message id
	log             *slog.Logger
	auditLog        *slog.Logger
	hooks           *Hooks // never nil
	hookLock        hookLock
	publicSession   any            // the *connector.Session of this connection, created by Env.NewPublicSession
	writer          onDemandWorker // runs writeOutbox
	backgroundWG    sync.WaitGroup // the goroutines started by runInBackground
	onClosed        func()         // see Start
	reader          socket.Reader
	heldMemory      socket.Memory
	writeStallGuard socket.StallGuard
	traffic         TrafficCounters
	acceptedAt      time.Time

	// The writer owns the fields in this group.
	lastWriteAt      time.Time
	heartbeatBuffers [1][]byte // saves an allocation for each heart-beat

	// readerMu lets the goroutine of a queueList add subscriptions as if it were the reader. The reader holds it during
	// SUBSCRIBE, and during every frame once hasQueueWildcard is set. It also holds it during every operation of a NATS
	// client, whose subscriptions can end on a timer.
	readerMu           sync.Mutex
	wildcardMatchCount int // guarded by readerMu; the queues that the wildcards of all queueLists have matched

	// The reader goroutine owns the fields in this group.
	hasQueueWildcard bool
	decoder          *frame.Decoder
	handshake        handshake // login data from the WebSocket's HTTP request; cleared after CONNECT
	transactions     transactionBuffer
	backlog          *sendBacklog // nil until the first SEND that needs it
	routeCache       routeCache
	ackBuf           [1]stream.Delivery // saves an allocation for an ACK of one message
	// needsNATSFlush is true once the client has sent a message that bypasses JetStream. A graceful close must then
	// flush the NATS connection.
	needsNATSFlush bool
	sendSpan       trace.Span // the span of the SEND being handled, or nil
	// clientHeaders are the headers of the frame being handled, before any change. It is nil without an Allow hook.
	clientHeaders      map[string]string
	frameRate          frameRate
	maxBodyBytes       int // the body limit that the decoder currently applies
	sender             backend.Sender
	subscriptionMemory memlimit.Account

	// The reader goroutine sets the fields in this group before it sends CONNECTED. Other goroutines read them only
	// after that.
	version           frame.Version
	encoding          frame.Version            // for outgoing frames; see frame.Dialect.Encoding
	warnings          *headers.WarningRecorder // nil before the login
	workAccount       *share.Account           // shared by the connections of the user
	heartbeatInterval time.Duration            // how often the server sends heart-beats; 0 if it sends none

	incomingRequests incomingRequests // requests that this client must reply to; has its own lock
	// closing is true once the final frame has been queued or the socket has been closed. It is set with mu held.
	closing atomic.Bool

	// mu guards all fields below, and the mutable state of the connection's subscriptions. The types of identity, subs
	// and credit say which of their parts can be read without it.
	mu               sync.Mutex
	identity         identity
	subs             subscriptionTable
	credit           creditAccount
	outbox           outbox
	receipts         receiptQueue
	outgoingRequests outgoingRequests
	stableIDs        stableIDIndex
	stalls           socket.StallDetector // when the server reaches memory_limit, it closes stalled clients first
	closeErr         error                // why the server closed the connection, or nil
	closedAbruptly   bool                 // true unless DISCONNECT or a server shutdown ended the connection
	evicted          bool                 // credentials expired, a permission was revoked, or the client was kicked
	unregistered     bool                 // the connection no longer appears in the admin API and the metrics
}

// Owner counts and indexes the connections of a server. Package connections implements it. A connection calls these
// methods from its reader goroutine and holds no lock while it does.
type Owner interface {
	// CheckConnectionLimit returns an error if limits.connections leaves no room for c.
	CheckConnectionLimit(c *Conn) error
	// AcquireSlots counts c, which has logged in, against limits.connections, limits.connections_per_user and the
	// share of shareOwner (see package share). It returns an error if a limit is reached.
	AcquireSlots(c *Conn, user, shareOwner string) error
	// ReleaseUserSlot stops counting c against limits.connections_per_user. It does nothing if c has no such slot.
	ReleaseUserSlot(c *Conn)
	// ReleaseConnectionSlot stops counting c against limits.connections. It is called when the session is over,
	// although the socket may still be open.
	ReleaseConnectionSlot(c *Conn)
	// Register makes c reachable by its id and by its user, which may be empty.
	Register(c *Conn, user string)
	// Unregister undoes Register.
	Unregister(c *Conn, user string)
}

// NewConn returns the connection for a new socket; Start runs it. upgradeRequest is the request that opened a
// WebSocket, or nil.
func NewConn(env *Env, owner Owner, nc net.Conn, protocol Protocol, upgradeRequest *http.Request) *Conn {
	remote, remoteIP := nc.RemoteAddr().String(), socket.RemoteIP(nc)
	c := &Conn{
		env:        env,
		owner:      owner,
		netConn:    nc,
		transport:  TransportOf(nc),
		id:         headers.NewConnectionID(),
		log:        env.Logs.LogLimiter.Logger(logging.WithRemote(env.Logs.Log, remote), remoteIP),
		auditLog:   env.Logs.AuditLimiter.Logger(logging.WithRemote(env.Logs.Audit, remote), remoteIP),
		hooks:      &noHooks,
		subs:       newSubscriptionTable(),
		routeCache: make(routeCache),
		credit:     newCreditAccount(&env.Limits),
		sender:     env.Backend.NewSender(),
		acceptedAt: time.Now(),
	}
	c.handshake.read(upgradeRequest, env)
	c.publicSession = env.NewPublicSession(c)
	c.receipts.spaceFreed.L = &c.mu
	c.writeStallGuard = socket.NewStallGuard(nc)
	c.reader = socket.NewReader(nc, &c.traffic.bytesIn, &c.heldMemory, c.acceptedAt.Add(env.Limits.ConnectTimeout))
	c.transactions = newTransactionBuffer(&env.Limits, &c.heldMemory)
	if c.transport != InProcess {
		c.hooks, c.heldMemory.Budget = &env.Hooks, env.MemoryBudget
	}
	c.decoder = frame.NewDecoder(&c.reader, frameLimitsBeforeConnect(&env.Limits, int(env.MaxBodyBytes.Load())))
	c.decoder.SetDialect(env.Dialect.Syntax())
	if protocol == NATS {
		c.nats = new(natsState)
		if c.transport != TLS { // That listener has sent INFO before the handshake.
			c.queueNATSText(frame.Connected, 0, gateway.Info(env.MaxBodyBytes.Load(), false))
		}
	}
	return c
}

// Start runs the connection in the background. When the connection has closed, its last goroutine calls onClosed.
func (c *Conn) Start(onClosed func()) {
	c.onClosed = onClosed
	c.writer.start(c.writeOutbox)
	go c.serve()
}

// serve is the reader. It runs until the connection is closed or idle. An idle connection calls serve again, on another
// goroutine, when it has input.
func (c *Conn) serve() {
	receiptID, err := c.readLoop()
	if errors.Is(err, frame.ErrIdle) {
		c.mu.Lock()
		c.receipts.shrink()
		c.mu.Unlock()
		c.clientHeaders = nil
		c.reader.WaitForInput(c.serve)
		return
	}
	defer c.onClosed()
	c.reader.MarkDone()
	// Drop the decoder's buffer and the open transactions before the teardown, because other connections may be waiting
	// for memory.
	c.readerMu.Lock() // A queueList that gets this lock later sees that the reader is done.
	c.decoder = nil
	c.transactions.clear()
	c.readerMu.Unlock()
	c.heldMemory.ReleaseAll()
	_ = c.waitForBacklog() // A SEND that has failed reports its error through its receipt slot.
	c.teardown(receiptID, err)
	c.subscriptionMemory.Close()
	c.workAccount.Close()
}

// readLoop handles frames until one fails, or the client disconnects or is idle. It returns the receipt header of the
// last frame and the reason for stopping.
func (c *Conn) readLoop() (receiptID string, err error) {
	defer func() {
		if p := recover(); p != nil {
			c.log.Error("panic while handling a connection", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic: %v", p)
		}
	}()
	if c.nats != nil {
		return "", c.classifyReadError(c.readNATSOperations())
	}
	var f frame.Frame
	for {
		if c.identity.isLoggedIn() && int64(c.maxBodyBytes) != c.env.MaxBodyBytes.Load() {
			c.applyFrameLimits()
		}
		err := c.decoder.Decode(&f)
		if err == nil {
			c.traffic.countReceived(f.Command)
			c.reader.FrameComplete = true
			if !c.waitForMemory(&f) {
				err = os.ErrDeadlineExceeded
			}
		}
		switch {
		case errors.Is(err, frame.ErrIdle):
			return "", err
		case err == nil && c.closing.Load():
			err = errAlreadyFailed // Ignore frames that were already buffered when the connection failed.
		case err == nil:
			err = c.handleFrame(&f)
		}
		if err != nil {
			return c.receiptIDOf(&f), c.classifyReadError(err)
		}
	}
}

// classifyReadError turns the error that ended the read loop into the cause of the close.
func (c *Conn) classifyReadError(err error) error {
	if listen.WasClosedByStall(c.netConn) {
		c.abortStalledConn()
		return clienterr.ErrAborted
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return rewordLimitError(err, &c.env.Limits, c.identity.isLoggedIn())
	}
	switch {
	case c.closing.Load():
		return errAlreadyFailed
	case c.reader.IsInterrupted():
		return clienterr.ErrStopping
	case c.identity.isLoggedIn():
		interval, detail := c.reader.IdleTimeout/2, "which is twice the heart-beat interval"
		if c.nats != nil {
			interval, detail = pingInterval, "not even a PONG"
		}
		err := fmt.Errorf("%w for %v, %s", clienterr.ErrReadTimeout, c.reader.IdleTimeout, detail)
		c.auditLog.Info("client.timeout", "session", c.identity.sessionID, "interval", interval.String(), "reason", err.Error())
		return err
	// The peer never sent a byte. It is probably a health check or a port scan, so it gets no ERROR frame.
	case c.traffic.bytesIn.Load() == 0:
		return fmt.Errorf("%w within limits.connect_timeout (%v)", clienterr.ErrReadTimeout, c.env.Limits.ConnectTimeout)
	case c.nats != nil:
		return clienterr.Newf("Authentication Timeout, no complete CONNECT within limits.connect_timeout (%s)", c.env.Limits.ConnectTimeout)
	}
	return clienterr.Newf("no complete CONNECT frame received within limits.connect_timeout (%s); a frame must end with a NUL byte",
		c.env.Limits.ConnectTimeout)
}

// receiptIDOf returns the receipt header of f, which may be partly decoded. It ignores a value longer than limits.id.
func (c *Conn) receiptIDOf(f *frame.Frame) string {
	r, _ := f.Lookup("receipt")
	if len(r) > c.env.Limits.ID && c.env.Limits.ID > 0 {
		return ""
	}
	return string(r)
}

// failLocked records err as the cause of the close, queues an ERROR as the last frame and interrupts the reader. Only
// the first call has an effect. No ERROR is sent if err has no text for the client or if the server is stopping. The
// caller holds c.mu.
func (c *Conn) failLocked(err error, receiptID string) {
	if c.closing.Load() {
		return
	}
	c.closing.Store(true)
	c.closeErr = err
	if e := clienterr.From(err); !clienterr.IsShutdown(err) && e.Text != "" {
		c.queueErrorFrame(e, receiptID)
	}
	c.outbox.closed = true
	c.receipts.spaceFreed.Broadcast()
	c.reader.Interrupt()
	c.startWriteTimeout() // Do not leave this to teardown: TLS can make the reader wait for a blocked write.
}

// queueErrorFrame appends an ERROR to the outbox and counts it. The caller holds c.mu.
func (c *Conn) queueErrorFrame(e *clienterr.Error, receiptID string) {
	c.env.Metrics.CountError(clienterr.Reason(e))
	if c.nats != nil {
		c.queueNATSText(frame.Error, 1, gateway.FinalError(e, c.identity.isLoggedIn()))
		return
	}
	errorFrame := clienterr.Encode(c.encoding, e, receiptID)
	c.outbox.commit(frame.Error, 1, append(c.outbox.buffer(len(errorFrame)), errorFrame...))
}

// Fail closes the connection with an ERROR for err, after the frames already queued. Use it for errors that no
// particular client frame caused.
func (c *Conn) Fail(err error) {
	c.mu.Lock()
	c.failLocked(err, "")
	c.mu.Unlock()
	c.wakeWriter()
}

// discardOutbox drops the unsent frames and closes the outbox. The caller holds c.mu.
func (c *Conn) discardOutbox() {
	c.outbox.closed = true
	c.outbox.discard()
	c.receipts.spaceFreed.Broadcast()
}

// wakeWriter makes the writer check the outbox. It does not block, and the caller may hold c.mu.
func (c *Conn) wakeWriter() { c.writer.wake() }

// runInBackground runs f on a new goroutine, which teardown waits for.
func (c *Conn) runInBackground(f func()) { c.backgroundWG.Go(f) }

// applyFrameLimits gives the decoder the limits that apply after CONNECT.
func (c *Conn) applyFrameLimits() {
	c.maxBodyBytes = int(c.env.MaxBodyBytes.Load())
	c.decoder.SetLimits(frameLimitsAfterConnect(&c.env.Limits, c.maxBodyBytes))
}
