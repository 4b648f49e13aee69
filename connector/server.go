package connector

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/bridge/nodes"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/user"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/loglimit"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/pressure"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/connector/logqueue"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// headerRoom is what a message may have beside its body: NATS headers and the protocol's own.
const headerRoom = 1 << 20

var (
	// errStopping is why a stopping server is not ready.
	errStopping = errors.New("stopping")
	// errNotStarted is why a server before Start is not ready.
	errNotStarted = errors.New("not started")
)

// Server is a STOMP server on a NATS of its own. Make it with New; its methods are safe for concurrent use.
type Server struct {
	cfg      Config
	log      *slog.Logger
	logs     []*logqueue.Handler // that log and audit write to
	router   *router.Router
	declared map[string]bool // channels of queues.declare
	guessed  guessed

	exchanges   exchange.Set
	subscribers subscribers

	broker      *broker.Broker
	bridge      *bridge.Bridge
	backend     backend.Backend // what sessions use of these
	nodes       *nodes.Group
	relay       *user.Relay      // to the users of all nodes
	monitor     *monitor.Monitor // of queues
	queueTotals queueTotals
	http        []*http.Server // of the listeners that speak HTTP
	sockJS      *listen.SockJS // on the mux of the host program
	redo        *redo.Redo

	audit              *slog.Logger
	logins             *auth.Service
	damper             *auth.Damper
	authFailureLimiter *loglimit.Limiter

	logLimiter, auditLimiter *loglimit.ClientLimiter // limit the records that clients cause in log and audit

	rights *authz.Authorizer // nil: everything is allowed to everybody
	policy *authz.File       // nil without authz.policy

	recent     recent
	refusals   admin.Refusals
	metrics    *metrics.Metrics
	tracer     trace.Tracer                        // nil: tracing is off
	memory     *pressure.Guard                     // nil without memory_limit
	unfinished *pressure.Budget                    // nil without memory_limit; what only clients can free
	stored     [traffic.NumPatterns]*metrics.Timer // of SENDs that are stored, by pattern

	end        context.CancelFunc // ends what goes on in the background until Shutdown
	live       atomic.Bool        // started
	stopping   atomic.Bool
	draining   atomic.Bool               // clients are sent to other nodes
	joined     atomic.Bool               // NATS was found to have what is needed
	unstorable atomic.Pointer[error]     // why messages cannot be stored; nil: they can
	maxBody    atomic.Int64              // limits.body, or less where NATS takes less
	listening  atomic.Int32              // subscriptions of the program
	lateAcks   atomic.Uint64             // ACKs of messages that were held too long
	shedding   atomic.Uint64             // connections closed for memory_limit
	slowDrops  atomic.Uint64             // topic messages not delivered for limits.pending_bytes
	turnedAway [rejections]atomic.Uint64 // sockets that got no session

	failures    failures                    // of clients at messages
	returns     failures                    // connections that were lost over messages
	deadLetters [redo.Reasons]atomic.Uint64 // messages that clients could not deal with

	lostReplies atomic.Uint64  // answers to requests whose reply subscription had ended
	lateAnswers atomic.Uint64  // answers of STOMP responders after the deadline
	wg          sync.WaitGroup // accept loops, the admin server and sessions

	mu           sync.Mutex
	started      bool                          // guarded by mu
	listeners    []listener                    // guarded by mu
	conns        map[*conn]struct{}            // guarded by mu
	certificates []*listen.TLS                 // guarded by mu; of the listeners with TLS
	idle         []*programEnd                 // guarded by mu; sessions of Publish
	subscribed   map[*Subscription]struct{}    // guarded by mu; sessions of Subscribe
	users        map[string]int                // guarded by mu; connections of each, where that is limited
	roll         roll                          // guarded by mu
	taken        int                           // guarded by mu; connections that hold a slot of limits.connections
	locals       int                           // guarded by mu; sessions of the program
	accepted     [traffic.NumTransports]uint64 // guarded by mu
	past         traffic.Sums                  // guarded by mu; traffic of the connections that have ended
}

// New checks the configuration and returns a Server that is not started. The error holds every fault.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.NATS.Embedded.Listen = cfg.embeddedPort()
	r, err := router.New(resolve.RouterConfig(cfg.Destinations))
	if err != nil {
		return nil, err
	}
	declared, err := resolve.DeclaredQueues(r, cfg.Queues.Declare)
	if err != nil {
		return nil, err
	}
	exchanges, err := resolve.Exchanges(r, cfg.Destinations, cfg.hostExchanges())
	if err != nil {
		return nil, err
	}
	s := &Server{
		cfg: cfg, router: r, declared: declared, exchanges: exchanges,
		conns: make(map[*conn]struct{}), users: make(map[string]int), subscribed: make(map[*Subscription]struct{}),
		roll: newRoll(),
	}
	s.log = s.queued(cfg.Logger)
	s.audit = s.log
	if cfg.Audit != nil {
		s.audit = s.queued(cfg.Audit)
	}
	s.audit = s.audit.With("stream", "audit")
	s.logLimiter, s.auditLimiter = loglimit.NewClientLimiter(s.log), loglimit.NewClientLimiter(s.audit)
	if err := errors.Join(s.newLogins(), s.newRights()); err != nil {
		return nil, err
	}
	s.maxBody.Store(int64(cfg.Limits.Body))
	s.sockJS = s.newSockJS(cfg.Listeners.WS)
	s.metrics, s.tracer = s.newMetrics(), newTracer(cfg.Tracing, cfg.Version)
	s.memory, s.unfinished = s.newMemory()
	for p := range s.stored {
		s.stored[p] = s.metrics.Timer(router.Pattern(p).String())
	}
	return s, nil
}

// Start starts NATS, then the listeners, and returns when clients can connect. After an error nothing is left running.
func (s *Server) Start(ctx context.Context) error {
	s.mu.Lock()
	if s.started {
		s.mu.Unlock()
		return errors.New("server was started before")
	}
	s.started = true
	s.mu.Unlock()
	if err := s.metrics.Register(); err != nil {
		return err
	}
	var life context.Context
	life, s.end = context.WithCancel(context.Background())
	if err := s.startBridge(ctx, life); err != nil {
		s.end()
		s.metrics.Unregister()
		s.flushLogs()
		return err
	}
	s.memory.Start()
	s.watchFiles(life)
	s.watchStore(life)
	s.watchRecent(life)
	s.live.Store(true)
	if err := s.listen(); err != nil {
		return errors.Join(err, s.Shutdown(ctx))
	}
	s.announce()
	return nil
}

// announce has NATS's own tools show this node.
func (s *Server) announce() {
	about := map[string]string{"stomp": "1.0,1.1,1.2", "durability": s.broker.Durability()}
	for _, l := range s.Status().Listeners {
		about[l.Name] = l.Address
	}
	if err := s.nodes.Register(s.cfg.Version, about); err != nil {
		s.log.Warn("nats micro does not show this node", "err", err)
	}
}

func (s *Server) startBridge(ctx, life context.Context) error {
	b, err := broker.Start(ctx, s.cfg.NATS, broker.Options{
		Logger:     s.log,
		MaxPayload: int(s.cfg.Limits.Body) + headerRoom,
	})
	if err != nil {
		return err
	}
	s.broker = b
	marks, err := b.Marks()
	if err != nil {
		return errors.Join(err, b.Stop(leastStop, marks))
	}
	s.bridge = bridge.New(bridge.Config{
		Broker:         b,
		Router:         s.router,
		Logger:         s.log,
		Audit:          s.audit,
		PublishTimeout: s.cfg.NATS.PublishTimeout,
		RequestTimeout: s.cfg.RPC.Timeout,
		Queues: bridge.QueueConfig{
			Limit:       s.cfg.Limits.Queues,
			Settings:    resolve.BridgeQueueSettings(&s.cfg.Queues, s.declared, s.cfg.NATS.External()),
			DedupWindow: s.cfg.Queues.DedupWindow,
			Marks:       marks.Delivered,
			CleanMarks:  marks.Clean,
		},
		Store: bridge.StoreConfig{
			MaxAge:   s.cfg.Store.MaxAge,
			MaxBytes: int64(s.cfg.Store.MaxBytes),
			Subjects: s.cfg.Destinations.Subjects.Store + ">",
			Topics:   resolve.TopicSubjects(s.router, s.cfg.Destinations.StoredTopics),
			MayKeep:  s.mayKeep(),
			Durables: s.cfg.Limits.Durables,
		},
	})
	s.redo = redo.New(redo.Config{Broker: b, Bridge: s.bridge, Router: s.router, Logger: s.log, CleanStart: marks.Clean, Timeout: s.cfg.NATS.PublishTimeout})
	s.backend = backend.New(s.bridge, s.redo, b)
	s.nodes = nodes.New(b.Control, s.log, s.answers())
	s.monitor, err = s.newMonitor()
	if err == nil {
		err = s.bridge.Start(ctx)
	}
	s.relay = user.New(user.Config{
		Conn: b.Data, Router: s.router, Logger: s.log, ShowReply: s.bridge.RPC.ShowReply,
		Deliver: func(m *user.Message) { deliverTo(s.addressed(m), m) },
	})
	if err == nil {
		err = errors.Join(s.nodes.Start(), s.relay.Start())
	}
	if err == nil {
		err = s.redo.Start(ctx)
	}
	if err == nil {
		err = s.join(ctx, life)
	}
	if err != nil {
		return errors.Join(err, s.stopBridge(ctx))
	}
	return nil
}

const (
	// partingTime is how long clients may take for what is due to them when the server stops.
	partingTime = 5 * time.Second
	// leastStop is what a stop of NATS may take however much time is left.
	leastStop = 5 * time.Second
	// spareStop is what it leaves of that time for the end of the process.
	spareStop = 500 * time.Millisecond
)

// stopBridge stops NATS and saves the marks, which are worth their time even when ctx has ended. NATS has all the time that
// is left: what it cannot save makes the stop unclean.
func (s *Server) stopBridge(ctx context.Context) error {
	brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), leastStop)
	defer cancel()
	s.nodes.Stop()
	s.redo.Stop()
	marks, limit := s.bridge.Stop(brief), leastStop
	if end, ok := ctx.Deadline(); ok {
		limit = max(limit, time.Until(end)-spareStop)
	}
	return s.broker.Stop(limit, broker.Marks{Clean: true, Delivered: marks})
}

// running says whether clients may be admitted.
func (s *Server) running() bool { return s.live.Load() && !s.stopping.Load() }

// Status tells what runs where. Call it after Start.
func (s *Server) Status() Status {
	st := Status{
		NATS: NATSStatus{
			Mode:          s.mode(),
			ServerVersion: s.broker.ServerVersion(),
			ServerName:    s.broker.ServerName(),
			Cluster:       s.broker.Data.ConnectedClusterName(),
			Address:       s.broker.Address(),
			Replicas:      s.broker.Replicas(),
			ClientAddress: s.broker.ClientAddress(),
			StoreDir:      s.broker.StoreDir(),
		},
		Durability: s.broker.Durability(),
		AuthMode:   s.cfg.Auth.Mode,
	}
	if err := s.Ready(); err != nil {
		st.NotReady = err.Error()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.listeners {
		st.Listeners = append(st.Listeners, ListenerStatus{Name: l.name, Address: l.Addr().String()})
	}
	return st
}

// Shutdown stops accepting, closes every session, without an ERROR, after its receipts are sent and its messages given
// back, and stops NATS. A client that accepts nothing for 2 s, or has not taken all within 5 s, is cut. Handlers of
// Subscribe finish the message that they have. When ctx ends first the sessions that are left are cut; NATS is stopped in
// any case. It must follow a successful Start, once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.stopping.Store(true)
	s.end()
	s.memory.Stop()
	s.closeListeners("tcp", "tls", "ws", "wss", served) // The admin listener stays, so that readiness can be asked.
	defer s.giveUpNATS().Stop()
	haltPulls(s.sessions()) // First, so that nothing given back goes to another session of this server.
	if !s.broker.External() {
		s.bridge.Streams.Closing()
	}
	giveUp := context.AfterFunc(ctx, s.bridge.Streams.Abandon)
	err := s.endSessions(ctx)
	giveUp()
	s.closeListeners()
	s.joinAll()
	s.metrics.Unregister()
	err = errors.Join(err, s.stopBridge(ctx))
	s.flushLogs()
	return err
}

// joinAll waits for what the server has started, after the end of the sessions and of the listeners.
func (s *Server) joinAll() {
	s.wg.Wait()
	s.authFailureLimiter.Stop()
	s.logLimiter.Stop()
	s.auditLimiter.Stop()
}

// endSessions ends all sessions and returns when they are over. The error says that some had to be cut.
func (s *Server) endSessions(ctx context.Context) error {
	s.mu.Lock()
	for c := range s.conns {
		if c.via != traffic.Local {
			c.shutdown()
		}
	}
	s.mu.Unlock()
	late := time.AfterFunc(partingTime, s.cutClients)
	defer late.Stop()
	subscribed := s.closeLocal()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		s.sessionsEnded()
	}()
	var err error
	select {
	case <-ended:
	case <-ctx.Done():
		err = fmt.Errorf("sessions were cut: %w", ctx.Err())
		s.mu.Lock()
		for c := range s.conns {
			c.abort()
		}
		s.mu.Unlock()
		<-ended
	}
	for _, l := range subscribed {
		l.await(ctx)
	}
	return err
}

// cutClients cuts the clients that are left.
func (s *Server) cutClients() {
	for _, c := range s.sessions() {
		if c.via != traffic.Local {
			c.abort()
		}
	}
}

// haltPulls ends all pulling of sessions and waits until nothing is on the way.
func haltPulls(conns []*conn) {
	var pulls []backend.Pull
	for _, c := range conns {
		pulls = append(pulls, c.pulls()...)
	}
	for _, p := range pulls {
		p.Halt()
	}
	for _, p := range pulls {
		<-p.Halted()
	}
}

func (s *Server) sessionsEnded() {
	for {
		s.mu.Lock()
		var one *conn
		for c := range s.conns {
			one = c
			break
		}
		s.mu.Unlock()
		if one == nil {
			return
		}
		<-one.ended
	}
}

// handshakeLimits hold until a client is connected. Whatever the longest line is, it is the one of a passcode or a token.
func (s *Server) handshakeLimits() frame.Limits {
	l := &s.cfg.Limits
	return frame.Limits{
		Headers:    l.Headers,
		HeaderLine: int(l.Passcode),
		Body:       int(s.maxBody.Load()),
		Frame:      int(l.FrameBeforeConnect),
	}
}

// randomHex is 128 random bits.
func randomHex() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // Never fails.
	return hex.EncodeToString(b[:])
}

// tracer returns nil where tracing is off.
func newTracer(t config.Tracing, version string) trace.Tracer {
	if t.Provider == nil {
		return nil
	}
	return t.Provider.Tracer("github.com/natstomp/natstomp/connector", trace.WithInstrumentationVersion(version))
}
