package connector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/operator"
)

// errDraining is the readiness error of a node that an operator has drained.
var errDraining = errors.New("node was drained by an operator and does not accept clients")

// Ready returns nil if the Server can serve clients, and otherwise the reason why it cannot. It also returns an error
// while the Server has no keys to verify JWTs.
//
// The Server stays ready after a failed reload, because the previous policy, users or keys stay active. It also stays
// ready when messages cannot be stored, for example on a full disk, because consumers must still be
// able to connect and free up space.
func (s *Server) Ready() error {
	if err := s.checkAcceptingClients(); err != nil {
		return err
	}
	return s.env.AuthService.Ready()
}

// checkAcceptingClients returns nil if new clients are accepted, and otherwise the reason why they are not.
func (s *Server) checkAcceptingClients() error {
	if err := s.checkCanOpenSessions(); err != nil {
		return warning.Explain(err)
	}
	if s.env.Draining.Load() {
		return errDraining
	}
	return s.checkClusterListeners()
}

// checkCanOpenSessions returns nil if sessions can be opened, and otherwise the reason why they cannot. It also returns
// nil on a node that an operator has drained, because the host application can still open sessions there.
func (s *Server) checkCanOpenSessions() error {
	switch {
	case s.env.Stopping.Load():
		return clienterr.ErrStopping
	case !s.natsStarted.Load():
		return operator.ErrNotStarted
	case s.failure.Load() != nil:
		return *s.failure.Load()
	case s.env.Backend.Ready() != nil:
		return s.env.Backend.Ready()
	case s.migrator.CheckReady() != nil:
		return s.migrator.CheckReady()
	case !s.natsInitialized.Load():
		return fmt.Errorf("%w: queues have not been loaded yet", broker.ErrNotReady)
	case s.backups.CheckNotRestoring() != nil:
		return backup.ErrRestoring
	}
	return nil
}

// readinessChecks returns the individual checks that /readyz lists.
func (s *Server) readinessChecks() []adminapi.CheckResult {
	return []adminapi.CheckResult{
		admin.NewCheckResult("clients", s.checkAcceptingClients()),
		admin.NewCheckResult("settings", s.env.AuthService.Ready()),
		admin.NewCheckResult("store", s.storeError()),
	}
}

// storeError returns the reason why some or all queues cannot store messages, or nil if all can.
func (s *Server) storeError() error {
	if err := s.lastStoreError.Load(); err != nil {
		return warning.Explain(*err)
	}
	return nil
}

// startStoreWatcher starts a goroutine that tracks whether messages can be stored and logs each change, until ctx is
// done.
func (s *Server) startStoreWatcher(ctx context.Context) {
	var failingSince time.Time
	s.wg.Go(func() {
		s.broker.WatchStore(ctx, s.cfg.NATS.PublishTimeout, func(err error) {
			switch previousErr := s.lastStoreError.Load(); {
			case err == nil && previousErr != nil:
				s.lastStoreError.Store(nil)
				s.log.Warn("messages can be stored again", "after", time.Since(failingSince).Round(time.Second).String())
			case err != nil:
				if previousErr == nil {
					failingSince = time.Now()
					s.log.Error("messages cannot be stored", "err", err)
				}
				s.lastStoreError.Store(&err)
			}
		})
	})
}

// Failed returns a channel that is closed when the node needs a restart. Either the embedded NATS server has stopped
// storing messages, for example after a disk of a cluster node has run out of space, or a connection to NATS has closed
// for good, or a node that had to wait for NATS has found a [DropError]. An outage of an external NATS server is not a
// failure. After a failure, the Server closes its client connections and refuses new ones, and [Server.Ready] returns
// the reason. It does not recover: call [Server.Shutdown], and then exit or start a new Server. If Shutdown returns an
// error, exit at once: a node whose disk hangs can block the queues that it leads until its process ends.
func (s *Server) Failed() <-chan struct{} { return s.failed }

// watchForFailure closes s.failed if the node fails before ctx is done.
func (s *Server) watchForFailure(ctx context.Context) {
	if err := s.broker.AwaitFailure(ctx); err != nil {
		s.log.Error("the node has failed and needs a restart", "err", err)
		s.fail(fmt.Errorf("%w: %w", broker.ErrNotReady, err))
	}
}

// fail makes err the reason why the Server needs a restart, unless it has failed before.
func (s *Server) fail(err error) {
	if s.failure.CompareAndSwap(nil, &err) {
		s.sessions.FailClients(err)
		close(s.failed)
	}
}

// isRunning reports whether Start has connected to NATS and Shutdown has not begun.
func (s *Server) isRunning() bool { return s.natsStarted.Load() && !s.env.Stopping.Load() }
