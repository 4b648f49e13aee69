package connector

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"

	"go.opentelemetry.io/otel/trace"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/connections"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/memlimit"
	"github.com/natstomp/natstomp/connector/internal/operator"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/logging"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// Server is a STOMP server backed by an embedded or external NATS server. Create one with [New], run it with
// [Server.Start] and stop it with [Server.Shutdown]. A Server cannot be restarted. Its methods are safe for concurrent
// use.
type Server struct {
	// The fields in this group are initialized by New.
	cfg                Config
	log                *slog.Logger
	auditLog           *slog.Logger
	logQueues          []*logging.Queue // the queues that buffer records for log and auditLog
	env                *session.Env     // settings and services that all sessions share
	sessions           *connections.Registry
	adminService       *operator.Operator
	policyFile         *authz.PolicyFile // nil if authz.policy is not configured
	memoryLimitGuard   *memlimit.Guard   // nil if memory_limit is not configured
	sockJS             *listen.SockJS    // the SockJS sessions served by the Server.SockJS handler
	isNATSPortOptional bool              // STOMP clients must log in, and nats.embedded.listen was "auto"

	// The fields in this group are initialized by Start.
	broker              *broker.Broker
	bridge              *bridge.Bridge
	redoLog             *transaction.Log
	nodeGroup           *cluster.Group
	backups             *backup.Node
	migrator            *backup.Migrator
	userRelay           *topic.UserRelay   // forwards messages for /user destinations to other nodes
	stopBackgroundTasks context.CancelFunc // stops the background goroutines
	stopping            <-chan struct{}    // closed by stopBackgroundTasks

	natsStarted     atomic.Bool           // true once Start has connected to NATS
	natsInitialized atomic.Bool           // true once tryInitNATS has succeeded
	lastStoreError  atomic.Pointer[error] // why messages cannot be stored; nil if they can
	failure         atomic.Pointer[error] // why the Server needs a restart; set before failed is closed
	failed          chan struct{}
	wg              sync.WaitGroup // tracks accept loops, HTTP servers and background goroutines

	compressionWarningOnce sync.Once // logs that WebSocket compression is not supported

	startOnce      sync.Once // runs start, unless Shutdown comes first
	shutdownCalled atomic.Bool
	shutdownDone   chan struct{} // closed when the first call of Shutdown returns
	shutdownErr    error         // the result of that call; set before shutdownDone is closed

	// mu guards the fields in this group.
	mu               sync.Mutex
	listeners        []namedListener
	clusterListeners []clusterListener
	httpServers      []*http.Server
	certificates     []listenerTLS
	idlePipeClients  []*pipeClient              // sessions that Publish and History can reuse
	subscriptions    map[*Subscription]struct{} // the active subscriptions of the host application
}

// New validates cfg and returns a Server that has not been started. It reads the users, key and policy files, but opens
// no socket. If the configuration is invalid, the error is a FieldErrors.
func New(cfg Config) (*Server, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	s := &Server{cfg: cfg, subscriptions: make(map[*Subscription]struct{}), shutdownDone: make(chan struct{}), failed: make(chan struct{})}
	s.cfg.NATS.Embedded.Listen = cfg.embeddedListenAddress()
	s.isNATSPortOptional = cfg.NATS.Embedded.Listen == "auto" && cfg.RequiresLogin()
	if cfg.RequiresLogin() {
		s.cfg.protectAdminListener()
	}
	s.log = s.newQueuedLogger(cfg.Logger)
	s.auditLog = s.log
	if cfg.Audit != nil {
		s.auditLog = s.newQueuedLogger(cfg.Audit)
	}
	s.auditLog = s.auditLog.With("stream", "audit")
	var err error
	if s.env, err = s.newSessionEnv(); err != nil {
		return nil, err
	}
	s.sessions = connections.New(s.env, listen.PendingLimit(cfg.Limits.Connections), cfg.MemoryLimit)
	if err := errors.Join(s.initAuthentication(), s.initAuthorization()); err != nil {
		return nil, err
	}
	s.adminService = s.newAdminService()
	s.env.RecordRefusal, s.env.ReadQueueStatistics = s.adminService.RecordRefusal, s.adminService.QueueStatistics
	s.sockJS = s.newSockJS()
	s.memoryLimitGuard = s.sessions.LimitMemory(cfg.MemoryLimit)
	return s, nil
}

// newSessionEnv builds the configuration and services that all sessions share. New later adds authentication and
// authorization, and Start adds the backend.
func (s *Server) newSessionEnv() (*session.Env, error) {
	cfg := &s.cfg
	destinations := resolve.Destinations(cfg.Destinations, cfg.Headers.Dialect)
	r, err := router.New(destinations)
	if err != nil {
		return nil, err
	}
	declaredNames := cfg.Queues.Declare
	if cfg.Authz.Policy != "" || cfg.Hooks.Allow != nil {
		// The arguments of a shared dead-letter queue could divert messages that their author may not read.
		declaredNames = append(resolve.DeadLetterQueues(&cfg.Queues, r.Hosts()), declaredNames...)
	}
	declaredQueues, err := resolve.DeclaredQueues(r, declaredNames)
	if err != nil {
		return nil, err
	}
	exchanges, err := exchange.Compile(r, destinations.Exchanges, cfg.hasRouteFuncByExchange())
	if err != nil {
		return nil, err
	}
	settings := session.Settings{
		Limits: cfg.Limits, Queues: cfg.Queues, RPC: cfg.RPC, Transactions: cfg.Transactions,
		TokenCookie: cfg.Auth.JWT.Cookie, CloseOnError: cfg.CloseOnError, RedeliverTopics: cfg.Destinations.RedeliverTopics,
		ServerHeader: cfg.serverHeader(), MessageDefaults: message.NewDefaultHeaders(cfg.Headers.MessageDefaults),
		VerifyUserID:   cfg.Headers.VerifyUserID && cfg.RequiresLogin(),
		IsJMS:          cfg.Headers.JMS,
		AddsUserID:     cfg.Headers.JMSXUserID && cfg.RequiresLogin(),
		Dialect:        headers.Dialect(cfg.Headers.Dialect),
		StoredTopics:   resolve.TopicSubjects(r, cfg.Destinations.StoredTopics),
		DeclaredQueues: declaredQueues, Router: r, Exchanges: exchanges,
		IsSingleNode:           !cfg.NATS.External() && !cfg.Cluster.Enabled(),
		Store:                  cfg.Store,
		OverflowThresholdBytes: cfg.overflowThresholdBytes(),
		DefaultHostName:        router.HostNamed(cfg.Destinations.DefaultHost).Name(),
	}
	return session.NewEnv(settings, session.Services{
		Overflow:  s.newOverflowStore(),
		Scheduler: share.NewScheduler(connections.MaxDispatchBacklogBytes(cfg.MemoryLimit), s.log),

		Hooks:            cfg.Hooks.toSessionHooks(resolve.OverlapChecker(r, &cfg.Queues)),
		RouteExchange:    s.callExchangeRouteFunc,
		NewPublicSession: func(c *session.Conn) any { return &Session{c} },
		CheckAvailable:   s.checkCanOpenSessions,

		Logs: session.Logs{
			Log: s.log, LogLimiter: logging.NewClientLimiter(s.log),
			Audit: s.auditLog, AuditLimiter: logging.NewClientLimiter(s.auditLog),
			Compatibility: headers.NewWarningLog(s.log),
		},
		Metrics: s.newMetrics(),
		Tracer:  newTracer(cfg.Tracing, cfg.Version),
	}), nil
}

// Start starts the embedded NATS server or connects to the external one, opens the listeners, and returns when clients
// can connect. The context only limits the startup; canceling it later does not stop the Server.
//
// Start does not wait for the other nodes of a cluster, or for an external NATS server that is down. The Server retries
// in the background, and [Server.Ready] returns an error until it succeeds. A cluster node refuses connections on its
// STOMP listeners until then, and whenever it cannot reach a majority of the nodes.
//
// Start can only be called once, and returns [ErrStopped] after Shutdown. If it fails, it stops all components that it
// had started.
func (s *Server) Start(ctx context.Context) error {
	err, isFirstCall := errors.New("server was already started"), false
	s.startOnce.Do(func() { err, isFirstCall = s.start(ctx), true })
	if !isFirstCall && s.shutdownCalled.Load() {
		return ErrStopped
	}
	return err
}

func (s *Server) start(ctx context.Context) error {
	if err := s.Check(); err != nil {
		return err
	}
	if err := s.env.Metrics.Register(); err != nil {
		return err
	}
	var serverCtx context.Context
	serverCtx, s.stopBackgroundTasks = context.WithCancel(context.Background())
	s.memoryLimitGuard.Start() // Recovering a large store needs the limit too.
	if err := s.startBridge(ctx, serverCtx); err != nil {
		s.memoryLimitGuard.Stop()
		s.stopBackgroundTasks()
		s.env.Metrics.Unregister()
		s.flushLogs()
		return err
	}
	s.stopping = serverCtx.Done()
	s.startAuthWatchers(serverCtx)
	s.startStoreWatcher(serverCtx)
	s.startOverflow(serverCtx)
	s.wg.Go(func() { s.watchForFailure(serverCtx) })
	s.adminService.StartHistory(serverCtx, &s.wg)
	s.natsStarted.Store(true)
	if err := s.openListeners(); err != nil {
		return errors.Join(err, s.stop(ctx))
	}
	if s.broker.IsCluster() {
		_ = s.updateClusterListeners() // The node may be ready already. runClusterListeners logs any error.
		s.wg.Go(func() { s.runClusterListeners(serverCtx) })
	}
	if s.cfg.Cluster.TLS.CertFile != "" || s.cfg.Listeners.Admin.ClientCAFile != "" {
		s.wg.Go(func() { s.watchCertificates(serverCtx) })
	}
	s.currentWarnings() // Log the certificates that are about to expire.
	s.registerNATSService()
	return nil
}

// Shutdown stops the Server gracefully. It closes the listeners, closes all sessions, and then stops the embedded NATS
// server or disconnects from the external one. A cluster node first hands its queues over to the other nodes.
//
// Each session is closed without an ERROR frame, after its pending receipts have been sent and its unacked messages
// requeued. A client is disconnected early if it reads no data for 2 s or has not read all data within 5 s. Handlers
// passed to Subscribe and Respond finish their current message. If ctx is done first, Shutdown aborts the remaining
// sessions and returns an error, but still stops NATS. If the disk of a cluster node hangs, NATS cannot stop, and
// Shutdown returns an error without waiting for it.
//
// Shutdown may be called at any time, except from a hook or a handler. It first waits for a running Start. Before Start
// and after a failed Start, it returns nil. Further calls wait for the first one and return its result, or the error
// of their own ctx if that is done earlier.
func (s *Server) Shutdown(ctx context.Context) error {
	if !s.shutdownCalled.Swap(true) {
		s.startOnce.Do(func() {}) // Wait for a running Start, and prevent a later one.
		if s.isRunning() {
			s.shutdownErr = s.stopUnlessDiskHangs(ctx)
		}
		close(s.shutdownDone)
	}
	select {
	case <-s.shutdownDone:
	case <-ctx.Done():
	}
	select {
	case <-s.shutdownDone:
		return s.shutdownErr
	default:
		return ctx.Err()
	}
}

// stopUnlessDiskHangs is like stop, but leaves the work to the background if the disk of a cluster node hangs.
func (s *Server) stopUnlessDiskHangs(ctx context.Context) error {
	result := make(chan error, 1)
	go func() { result <- s.stop(ctx) }()
	select {
	case err := <-result:
		return err
	case <-s.broker.DiskHangs():
		// Threads that wait for the disk keep the sockets of the process open, even after it has exited.
		s.closeListeners()
		for _, c := range s.sessions.Conns() {
			c.Abort()
		}
		s.flushLogs()
		return errors.New("the embedded NATS server cannot stop while its disk hangs")
	}
}

// stop stops a running Server.
func (s *Server) stop(ctx context.Context) error {
	s.env.Stopping.Store(true)
	s.stopBackgroundTasks()
	s.memoryLimitGuard.Stop()
	// The admin listener is not closed yet, so that it can respond to readiness probes during the shutdown.
	s.closeListeners("tcp", "tls", "ws", "wss", "nats", hostAppListenerName)
	s.broker.HandOverLeadership()
	defer s.startNATSAbortTimer().Stop()
	defer s.startNATSCutoff(ctx)()
	s.sessions.HaltPulls()
	if !s.broker.IsShared() {
		s.bridge.Streams.SetServerClosing()
	}
	stopAbortOnCancel := context.AfterFunc(ctx, s.bridge.Streams.AbortPendingOperations)
	err := s.closeSessions(ctx)
	stopAbortOnCancel()
	s.closeListeners()
	s.waitForGoroutines()
	s.deleteOverflowFiles()
	s.env.Metrics.Unregister()
	err = errors.Join(err, s.stopBridge(ctx))
	s.logLeaks()
	s.flushLogs()
	return err
}

// logLeaks logs each limited resource that a stopped Server has not released. The test fixtures look for this record.
func (s *Server) logLeaks() {
	accounts := s.bridge.Streams.Accounts()
	accounts["memory_budget"], accounts["dispatch_memory"] = s.env.MemoryBudget.ReservedBytes(), s.bridge.Dispatch.Stats().Bytes
	accounts["connections"] = s.sessions.ClientCount()
	if s.memoryLimitGuard != nil {
		accounts["large_unacked_bytes"] = s.memoryLimitGuard.LargeUnackedBytes()
	}
	for account, amount := range accounts {
		if amount != 0 {
			s.log.Error("found a leak at shutdown; please report this bug", "account", account, "amount", amount)
		}
	}
}

// waitForGoroutines waits for the Server's goroutines to exit and stops the log limiters. The sessions and listeners
// must already be closed.
func (s *Server) waitForGoroutines() {
	s.wg.Wait()
	s.sessions.Wait()
	s.env.Logs.AuthFailureLimiter.Stop()
	s.env.Logs.LogLimiter.Stop()
	s.env.Logs.AuditLimiter.Stop()
}

// newTracer returns the OpenTelemetry tracer, or nil if tracing is disabled.
func newTracer(cfg config.Tracing, version string) trace.Tracer {
	if cfg.Provider == nil {
		return nil
	}
	return cfg.Provider.Tracer("github.com/natstomp/natstomp/connector", trace.WithInstrumentationVersion(version))
}

// closeSessions closes all sessions and waits until they have ended and the handlers of Subscribe have returned. It
// returns an error if ctx was done first and sessions had to be aborted.
func (s *Server) closeSessions(ctx context.Context) error {
	var subscriptions []*Subscription
	err := s.sessions.CloseAll(ctx, func() { subscriptions = s.closeInProcessSessions() })
	for _, sub := range subscriptions {
		err = cmp.Or(err, sub.waitOrCancel(ctx))
	}
	return err
}

// drain moves the clients to other nodes: it closes all client connections as Shutdown does, and refuses new
// connections. It returns the number of closed connections. The sessions of the host application stay open. A drained
// node accepts clients again only after a restart.
func (s *Server) drain(ctx context.Context) (int, error) {
	s.env.Draining.Store(true)
	s.closeListeners("tcp", "tls", "ws", "wss", "nats", hostAppListenerName)
	return s.sessions.Drain(ctx)
}
