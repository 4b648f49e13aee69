package connector

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cenkalti/backoff/v7"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/storecheck"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

const (
	// natsInitTimeout limits one attempt to check the NATS server and create the declared queues.
	natsInitTimeout = 10 * time.Second
	// minRetryDelay and maxRetryDelay bound the delay between two attempts of retryWithBackoff.
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second
	// natsShutdownWaitTimeout is how long Shutdown waits for an unresponsive external NATS server before it aborts the
	// pending operations.
	natsShutdownWaitTimeout = 4 * time.Second
	// standstillDelay lets the sessions finish the work that needs no other node, after the cluster has stopped.
	standstillDelay = time.Second
	// timeReservedForNATSStop is how long before its deadline Shutdown gives up its requests to shared NATS.
	timeReservedForNATSStop = 2500 * time.Millisecond
	// externalNATSHeaderBytes is the number of bytes of an external server's max_payload reserved for message headers.
	externalNATSHeaderBytes = 16 << 10
	// embeddedMaxPayload is the embedded server's max_payload: the largest body and room for its headers. It does not
	// follow limits.body, because messages that were stored under a higher limit must still be moved and dispatched.
	embeddedMaxPayload = int(resolve.MaxBodySize) + 1<<20
	// minNATSStopTimeout is the time that NATS is always given to stop, even if the Shutdown deadline is earlier.
	minNATSStopTimeout = 5 * time.Second
	// timeReservedForExit is the time reserved for the process to exit. NATS must stop this long before the deadline of
	// the context passed to Shutdown.
	timeReservedForExit = 500 * time.Millisecond
)

// natsMode returns "external", "cluster" or "embedded".
func (s *Server) natsMode() string {
	switch {
	case s.broker.IsExternal():
		return "external"
	case s.broker.IsCluster():
		return "cluster"
	}
	return "embedded"
}

// initNATS checks the capabilities of the NATS server and creates the declared queues. If that fails in a cluster or
// with an external server, initNATS returns nil and retries in the background until serverCtx is done. Clients are
// rejected until an attempt succeeds. After that, natstomp's streams are checked until serverCtx is done. If the first
// attempt finds a problem that needs an operator, initNATS fails.
func (s *Server) initNATS(ctx, serverCtx context.Context) error {
	var declaredQueues []router.Route
	for _, name := range s.cfg.Queues.Declare {
		route, err := resolve.DeclaredQueueRoute(s.env.Router, name)
		if err != nil {
			return err
		}
		declaredQueues = append(declaredQueues, route)
	}
	s.broker.OnReconnect(s.handleNATSReconnect)
	s.wg.Go(func() { s.broker.WatchCluster(serverCtx, s.handleMajorityChange) })
	s.updateMaxBodySize()
	checker := storecheck.New(storecheck.Config{
		Broker: s.broker, Bridge: s.bridge, Router: s.env.Router, Destinations: s.cfg.Destinations, Logger: s.log,
	})
	err := s.tryInitNATS(ctx, declaredQueues, checker)
	if err != nil && (!s.broker.IsShared() || needsOperator(err)) {
		return err
	}
	s.wg.Go(func() {
		if s.migrator.Run(serverCtx) {
			s.retryWithBackoff(serverCtx, "failed to apply the configuration after the migration; retrying", func() error {
				return errors.Join(s.bridge.InitShared(serverCtx), s.declareQueues(declaredQueues))
			})
		}
	})
	s.wg.Go(func() {
		if err != nil {
			s.retryWithBackoff(serverCtx, "NATS is not ready; retrying", func() error {
				err := s.tryInitNATS(serverCtx, declaredQueues, checker)
				if isDropError(err) {
					s.fail(err)
					return backoff.Permanent(err)
				}
				return err
			})
			if !s.natsInitialized.Load() || serverCtx.Err() != nil {
				return
			}
			s.log.Info("NATS is ready", "server", s.broker.ServerName(), "durability", s.broker.Durability())
		}
		checker.Run(serverCtx)
	})
	return nil
}

// needsOperator reports whether an error of tryInitNATS will not go away by itself.
func needsOperator(err error) bool {
	_, isAmbiguous := errors.AsType[*dataformat.AmbiguousError](err)
	return isAmbiguous || isDropError(err) || errors.Is(err, dataformat.ErrNewer) || errors.Is(err, broker.ErrServerTooOld) ||
		errors.Is(err, broker.ErrOpenNATS) || errors.Is(err, router.ErrSharedBinding)
}

// handleNATSReconnect resumes the work that was waiting for a connection to NATS.
func (s *Server) handleNATSReconnect(role broker.Role) {
	s.updateMaxBodySize()
	s.bridge.Streams.NotifyReconnect(role == broker.ControlRole)
	if role == broker.ControlRole {
		s.nodeGroup.Announce()
	}
}

// handleMajorityChange is called with an error when this node loses contact with the majority of its cluster, and with
// nil when it gains contact. A node without a majority closes its client connections, so that the clients fail over.
// Otherwise its consumers would wait forever, and its topics would be cut off from the other nodes.
func (s *Server) handleMajorityChange(err error) {
	if err == nil {
		s.log.Info("in contact with a majority of the cluster", "node", s.broker.NodeName())
		s.handleNATSReconnect(broker.ControlRole)
		return
	}
	s.log.Error("lost contact with the majority of the cluster; closing client connections", "err", err)
	_ = s.updateClusterListeners() // Refuse the clients when they reconnect. runClusterListeners logs any error.
	s.sessions.FailClients(err)
}

// tryInitNATS is a single attempt of initNATS. On success it sets s.natsInitialized.
func (s *Server) tryInitNATS(ctx context.Context, declaredQueues []router.Route, checker *storecheck.Checker) error {
	probeCtx, cancelProbe := context.WithTimeout(ctx, natsInitTimeout)
	defer cancelProbe()
	if err := s.broker.ProbeJetStream(probeCtx); err != nil {
		return err
	}
	// Until the migrator has loaded the format, the node changes no stream and deletes no message.
	if s.broker.DataFormat().Format == dataformat.Unknown {
		if err := s.checkNewLimits(ctx); err != nil {
			return err
		}
	}
	if err := s.migrator.Load(ctx); err != nil { // This can take long if the data has no format number.
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, natsInitTimeout)
	defer cancel()
	s.updateMaxBodySize()
	if err := s.bridge.InitShared(ctx); err != nil {
		return err
	}
	if err := checker.CheckOverlaps(ctx); err != nil {
		return err
	}
	if err := s.declareQueues(declaredQueues); err != nil {
		return err
	}
	s.bridge.StoredTopics.CreateStore(ctx)
	if err := checker.RefuseSharedBindings(ctx); err != nil {
		return err
	}
	s.natsInitialized.Store(true)
	return nil
}

// declareQueues creates the queues of queues.declare, except those that must wait for a migration.
func (s *Server) declareQueues(routes []router.Route) error {
	for _, route := range routes {
		if err := s.bridge.Queues.Ensure(route, ""); err != nil && !errors.Is(err, broker.ErrMigrationPending) {
			return fmt.Errorf("queues.declare: %w", err)
		}
	}
	return nil
}

// startNATSAbortTimer starts the timer that limits how long Shutdown waits for a cluster or external NATS. When the
// timer fires, all operations that still wait for NATS are aborted. The timer fires immediately if NATS is known to be
// unavailable. On a single node the timer has no effect. The caller must stop the timer.
func (s *Server) startNATSAbortTimer() *time.Timer {
	if !s.broker.IsShared() {
		return time.NewTimer(0)
	}
	delay := natsShutdownWaitTimeout
	if s.broker.CheckReady() != nil {
		delay = 0
	}
	return time.AfterFunc(delay, s.bridge.Streams.AbortPendingOperations)
}

// startNATSCutoff closes the connections to a cluster or external NATS once it is pointless to wait for it: soon after
// the cluster has come to a standstill, or shortly before the deadline of ctx. That ends all requests of the shutdown,
// each of which has a timeout of its own. The other nodes, or the next start, finish the work as they do after a crash.
// The caller must call stop.
func (s *Server) startNATSCutoff(ctx context.Context) (stop func()) {
	if !s.broker.IsShared() {
		return func() {}
	}
	stopCtx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		waitCtx := stopCtx
		if deadline, ok := ctx.Deadline(); ok {
			var cancelWait context.CancelFunc
			waitCtx, cancelWait = context.WithTimeout(stopCtx, max(time.Until(deadline)-timeReservedForNATSStop, natsShutdownWaitTimeout))
			defer cancelWait()
		}
		s.broker.AwaitStandstill(waitCtx)
		select {
		case <-time.After(standstillDelay):
		case <-waitCtx.Done():
		}
		if stopCtx.Err() == nil {
			s.log.Warn("NATS cannot respond in time; stopping without it")
			s.bridge.Streams.AbortPendingOperations()
			for _, conn := range s.broker.ConnsByRole() {
				conn.Close()
			}
		}
	})
	return func() {
		cancel()
		wg.Wait()
	}
}

// updateMaxBodySize sets the maximum size of a message body to limits.body. It uses a lower value if such a body and
// its headers would not fit in the max_payload of an external NATS server.
func (s *Server) updateMaxBodySize() {
	maxBodyBytes := int64(s.cfg.Limits.Body)
	if maxPayload := s.broker.DataConn.MaxPayload(); s.broker.IsExternal() && maxPayload > 0 {
		maxBodyBytes = min(maxBodyBytes, max(maxPayload-externalNATSHeaderBytes, maxPayload/2))
	}
	s.env.MaxBodyBytes.Store(maxBodyBytes)
}

// retryWithBackoff calls try until it succeeds or ctx is done, with growing delays. It logs a warning with the given
// message whenever the error differs from the previous one.
func (s *Server) retryWithBackoff(ctx context.Context, logMessage string, try func() error) {
	lastLoggedError := ""
	// The error is ignored, because Retry only gives up when ctx is done or try tells it to.
	_, _ = backoff.Retry(ctx, func() (struct{}, error) { return struct{}{}, try() },
		backoff.WithBackOff(&backoff.ExponentialBackOff{
			InitialInterval: minRetryDelay, Multiplier: 2, MaxInterval: maxRetryDelay,
		}),
		backoff.WithMaxElapsedTime(0),
		backoff.WithNotify(func(err error, _ time.Duration) {
			if errorText := err.Error(); errorText != lastLoggedError {
				lastLoggedError = errorText
				s.log.Warn(logMessage, "err", err)
			}
		}))
}

// newDurableTopicFilter returns a function that reports whether durable subscriptions are allowed on a subject. The
// setting destinations.durable_topics lists the allowed topics. If the list is empty, an embedded NATS server allows
// all subjects and an external server allows none.
func (s *Server) newDurableTopicFilter() func(subject string) bool {
	allowedSubjects := resolve.TopicSubjects(s.env.Router, s.cfg.Destinations.DurableTopics)
	return func(subject string) bool {
		if len(allowedSubjects) == 0 {
			return !s.broker.IsExternal()
		}
		return router.AnyCovers(allowedSubjects, subject)
	}
}

// registerNATSService registers this node as a NATS service, so that tools like "nats micro" list it.
func (s *Server) registerNATSService() {
	metadata := map[string]string{"stomp": "1.0,1.1,1.2", "durability": s.broker.Durability()}
	for _, l := range s.Status().Listeners {
		metadata[l.Name] = l.Address
	}
	if err := s.nodeGroup.Register(s.cfg.Version, metadata); err != nil {
		s.log.Warn("failed to register this node as a NATS micro service", "err", err)
	}
}

func (s *Server) brokerOptions() broker.Options {
	return broker.Options{
		Logger:               s.log,
		MaxPayload:           embeddedMaxPayload,
		MemoryLimit:          int64(s.cfg.MemoryLimit),
		Cluster:              s.cfg.Cluster,
		IsClientPortOptional: s.isNATSPortOptional,
		RequiresLogin:        s.cfg.RequiresLogin(),
		AllowInsecure:        s.cfg.AllowInsecure,
		HasClientCA:          len(resolve.ClientCAFiles(s.cfg.Listeners)) > 0,
	}
}

// startBridge starts the embedded NATS server or connects to the external one, and then starts the components that use
// NATS. ctx limits the startup, and serverCtx limits the background work. On failure, startBridge stops the components
// that it has started.
func (s *Server) startBridge(ctx, serverCtx context.Context) error {
	b, err := broker.Start(ctx, s.cfg.NATS, s.brokerOptions())
	if err != nil {
		return err
	}
	s.broker = b
	watermarks, err := b.LoadWatermarks()
	if err != nil {
		return errors.Join(err, b.Stop(minNATSStopTimeout, watermarks))
	}
	s.nodeGroup = cluster.NewGroup(b.ControlConn, b.NodeName(), s.log, s.nodeHandlers())
	queues := s.cfg.Queues
	if s.cfg.MemoryLimit > 0 { // Larger windows could keep publishers paused.
		queues.DispatchMemory = min(queues.DispatchMemory, s.cfg.MemoryLimit/4)
	}
	s.bridge = bridge.New(bridge.Config{
		NodeName:        s.nodeGroup.Name(),
		Broker:          b,
		Router:          s.env.Router,
		HasPolicy:       s.cfg.Authz.Policy != "",
		Logger:          s.log,
		AuditLogger:     s.auditLog,
		PublishTimeout:  s.cfg.NATS.PublishTimeout,
		RequestTimeout:  s.cfg.RPC.Timeout,
		Scheduler:       s.env.Scheduler,
		MessageDefaults: s.env.MessageDefaults,
		Watermarks:      watermarks,
		Limits:          s.cfg.Limits,
		Queues:          queues,
		Store:           s.cfg.Store,
		QueueSettings:   resolve.BridgeQueueSettings(&s.cfg.Queues, s.env.DeclaredQueues, s.cfg.NATS.External()),
		IsSessionQueue:  resolve.SessionQueueMatcher(&s.cfg.Queues, s.env.DeclaredQueues),
		IsReady:         func() bool { return s.Ready() == nil },
		StoredTopics:    s.env.StoredTopics,
		AllowDurable:    s.newDurableTopicFilter(),
		// The redo log needs the bridge, so it does not exist yet.
		DeadLetterPinned: func(ctx context.Context, d stream.Delivery, source router.Route, owner string) (bool, error) {
			return s.redoLog.MovePinned(ctx, d, source, owner)
		},
		ResendSkipped: func(m storedtopic.SkippedMessage) error { return s.redoLog.ResendSkipped(m) },
	})
	if !b.IsShared() {
		if err := s.checkNewLimits(ctx); err != nil {
			return errors.Join(err, b.Stop(minNATSStopTimeout, watermarks))
		}
	}
	for _, d := range b.DamagedFiles {
		s.bridge.Warnings.Raise(warning.DamagedFile, d.Path,
			d.String()+", so messages may be lost; check the disk, and restore a backup or have the producers send the messages again")
	}
	s.redoLog = transaction.New(transaction.Config{
		Broker: b, Bridge: s.bridge, Router: s.env.Router, Logger: s.log,
		ApplyTimeout: s.cfg.NATS.PublishTimeout, HasPolicy: s.cfg.Authz.Policy != "",
	})
	s.backups = s.newBackupNode()
	s.migrator = backup.NewMigrator(s.backups)
	s.env.Backend, s.env.Watches = backend.New(s.bridge, s.redoLog, b), &s.bridge.Queues.Watches
	err = s.adminService.Attach(b, s.bridge, s.redoLog, s.nodeGroup)
	if err == nil && !b.IsShared() {
		err = s.backups.MigrateDirectory(ctx)
	}
	if err == nil {
		err = s.bridge.Start(ctx)
	}
	s.userRelay = topic.NewUserRelay(topic.UserRelayConfig{
		Conn: b.DataConn, Router: s.env.Router, Logger: s.log, AddReplyToHeader: s.bridge.RPC.SetReplyToHeader,
		Deliver: s.sessions.EnqueueForUser,
	})
	if err == nil {
		err = errors.Join(s.nodeGroup.Start(), s.userRelay.Start())
	}
	if err == nil {
		err = s.redoLog.Start(ctx)
	}
	if err == nil {
		err = s.initNATS(ctx, serverCtx)
	}
	if err != nil {
		return errors.Join(err, s.stopBridge(ctx))
	}
	return nil
}

// stopBridge stops the components that use NATS and then stops NATS. It also saves the position of the last delivered
// message of each queue, even if ctx is already done. The next start uses these positions to decide which messages to
// mark as redelivered.
//
// NATS may take until shortly before the deadline of ctx to stop. It always gets at least minNATSStopTimeout, because
// it needs time to save its state for a clean shutdown.
func (s *Server) stopBridge(ctx context.Context) error {
	bridgeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), minNATSStopTimeout)
	defer cancel()
	s.backups.Stop()
	s.env.Scheduler.Stop()
	s.adminService.Detach()
	s.nodeGroup.Stop()
	s.redoLog.Stop()
	watermarks, timeout := s.bridge.Stop(bridgeCtx), minNATSStopTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = max(timeout, time.Until(deadline)-timeReservedForExit)
	}
	return s.broker.Stop(timeout, watermarks)
}
