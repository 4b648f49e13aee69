package connector

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/nodes"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/user"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/loglimit"
	"github.com/natstomp/natstomp/connector/internal/operator"
	"github.com/natstomp/natstomp/connector/internal/pressure"
	"github.com/natstomp/natstomp/connector/internal/registry"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/logqueue"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// Server is a STOMP server on a NATS of its own. Make it with New; its methods are safe for concurrent use.
type Server struct {
	// Set by New.
	cfg      Config
	log      *slog.Logger
	audit    *slog.Logger
	logs     []*logqueue.Handler // the queues behind log and audit
	env      *session.Env        // shared with all sessions
	sessions *registry.Registry
	operator *operator.Operator
	policy   *authz.File     // nil without authz.policy
	memory   *pressure.Guard // nil without memory_limit
	sockJS   *listen.SockJS  // the sessions of the handler that SockJS returns

	// Set by Start.
	broker *broker.Broker
	bridge *bridge.Bridge
	redo   *redo.Log
	nodes  *nodes.Group
	relay  *user.Relay        // carries messages for users to the other nodes
	end    context.CancelFunc // stops the background goroutines

	live       atomic.Bool           // Start has connected to NATS
	joined     atomic.Bool           // NATS has been checked and the declared queues exist
	unstorable atomic.Pointer[error] // why messages cannot be stored; nil if they can
	wg         sync.WaitGroup        // accept loops, HTTP servers and background goroutines

	// Guarded by mu.
	mu           sync.Mutex
	started      bool
	listeners    []listener
	http         []*http.Server
	certificates []*listen.TLS
	idle         []*programEnd              // sessions that Publish and History can reuse
	subscribed   map[*Subscription]struct{} // the open results of Subscribe
}

// New validates cfg and returns a Server that has not been started. It reads the users, key and policy files, but opens
// no socket. If the configuration is invalid, the error is a FieldErrors.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	cfg.NATS.Embedded.Listen = cfg.embeddedPort()
	s := &Server{cfg: cfg, subscribed: make(map[*Subscription]struct{})}
	s.log = s.queued(cfg.Logger)
	s.audit = s.log
	if cfg.Audit != nil {
		s.audit = s.queued(cfg.Audit)
	}
	s.audit = s.audit.With("stream", "audit")
	var err error
	if s.env, err = s.newEnv(); err != nil {
		return nil, err
	}
	s.sessions = registry.New(s.env)
	if err := errors.Join(s.newLogins(), s.newRights()); err != nil {
		return nil, err
	}
	s.operator = s.newOperator()
	s.env.RecordRefusal = s.operator.RecordRefusal
	s.sockJS = s.newSockJS(cfg.Listeners.WS)
	s.memory = s.sessions.LimitMemory(cfg.MemoryLimit)
	return s, nil
}

// newEnv builds the environment of the sessions. New adds authentication and authorization, and Start adds the backend.
func (s *Server) newEnv() (*session.Env, error) {
	cfg := &s.cfg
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
	env := &session.Env{
		Limits: cfg.Limits, Queues: cfg.Queues, RPC: cfg.RPC, Transactions: cfg.Transactions,
		DefaultPattern: cfg.Destinations.DefaultPattern, TokenCookie: cfg.Auth.JWT.Cookie, Version: cfg.Version,
		DeclaredQueues: declared, Router: r, Exchanges: exchanges,

		Hooks:          cfg.Hooks.adapt(),
		RouteExchange:  s.routeExchange,
		NewHandle:      func(c *session.Conn) any { return &Session{c} },
		CheckAvailable: s.available,

		Logs: session.Logs{
			Log: s.log, LogLimiter: loglimit.NewClientLimiter(s.log),
			Audit: s.audit, AuditLimiter: loglimit.NewClientLimiter(s.audit),
		},
		Metrics: s.newMetrics(),
		Tracer:  newTracer(cfg.Tracing, cfg.Version),
	}
	env.MaxBody.Store(int64(cfg.Limits.Body))
	for p := range env.StoreTimers {
		env.StoreTimers[p] = env.Metrics.Timer(router.Pattern(p).String())
	}
	return env, nil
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
	if err := s.env.Metrics.Register(); err != nil {
		return err
	}
	var life context.Context
	life, s.end = context.WithCancel(context.Background())
	if err := s.startBridge(ctx, life); err != nil {
		s.end()
		s.env.Metrics.Unregister()
		s.flushLogs()
		return err
	}
	s.memory.Start()
	s.watchFiles(life)
	s.watchStore(life)
	s.operator.StartHistory(life, &s.wg)
	s.live.Store(true)
	if err := s.listen(); err != nil {
		return errors.Join(err, s.Shutdown(ctx))
	}
	s.announce()
	return nil
}

// Shutdown stops accepting, closes every session, without an ERROR, after its receipts are sent and its messages given
// back, and stops NATS. A client that accepts nothing for 2 s, or has not taken all within 5 s, is cut. Handlers of
// Subscribe finish the message that they have. When ctx ends first the sessions that are left are cut; NATS is stopped in
// any case. It must follow a successful Start, once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.env.Stopping.Store(true)
	s.end()
	s.memory.Stop()
	s.closeListeners("tcp", "tls", "ws", "wss", served) // The admin listener stays, so that readiness can be asked.
	defer s.giveUpNATS().Stop()
	s.sessions.HaltPulls()
	if !s.broker.External() {
		s.bridge.Streams.SetServerClosing()
	}
	giveUp := context.AfterFunc(ctx, s.bridge.Streams.Abandon)
	err := s.endSessions(ctx)
	giveUp()
	s.closeListeners()
	s.joinAll()
	s.env.Metrics.Unregister()
	err = errors.Join(err, s.stopBridge(ctx))
	s.flushLogs()
	return err
}

// joinAll waits for what the server has started, after the end of the sessions and of the listeners.
func (s *Server) joinAll() {
	s.wg.Wait()
	s.sessions.Wait()
	s.env.Logs.AuthFailures.Stop()
	s.env.Logs.LogLimiter.Stop()
	s.env.Logs.AuditLimiter.Stop()
}

// tracer returns nil where tracing is off.
func newTracer(t config.Tracing, version string) trace.Tracer {
	if t.Provider == nil {
		return nil
	}
	return t.Provider.Tracer("github.com/natstomp/natstomp/connector", trace.WithInstrumentationVersion(version))
}

// endSessions closes all sessions and waits until they have ended and the handlers of Subscribe have returned. It returns
// an error if ctx was done first and sessions had to be aborted.
func (s *Server) endSessions(ctx context.Context) error {
	var subscriptions []*Subscription
	err := s.sessions.CloseAll(ctx, func() { subscriptions = s.closeLocal() })
	for _, sub := range subscriptions {
		sub.await(ctx)
	}
	return err
}

// drain closes all client connections as Shutdown does and refuses new ones, so that the clients move to other nodes.
// The sessions of the host application stay open. It returns the number of closed connections. Only a restart undoes it.
func (s *Server) drain(ctx context.Context) (int, error) {
	s.env.Draining.Store(true)
	s.closeListeners("tcp", "tls", "ws", "wss", served)
	return s.sessions.Drain(ctx)
}
