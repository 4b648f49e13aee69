package connector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/operator"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// Ready returns nil when clients can be served, else why not. That nothing can be stored is no reason:
// consumers must still come in and empty the disk.
func (s *Server) Ready() error {
	if err := s.admits(); err != nil {
		return err
	}
	return s.settingsFault()
}

// admits returns nil when clients are let in, else why not.
func (s *Server) admits() error {
	if err := s.available(); err != nil {
		return err
	}
	if s.env.Draining.Load() {
		return errDraining
	}
	return nil
}

// available returns nil when sessions can be opened, else why not.
func (s *Server) available() error {
	switch {
	case s.env.Stopping.Load():
		return session.ErrStopping
	case !s.live.Load():
		return operator.ErrNotStarted
	case s.env.Backend.Ready() != nil:
		return s.env.Backend.Ready()
	case !s.joined.Load():
		return fmt.Errorf("%w: its queues were not found yet", broker.ErrNotReady)
	case s.cfg.Authz.KV && s.env.Authorizer.Status().Epoch == 0:
		return errNoPolicy
	}
	return nil
}

// checks are what /readyz shows in detail.
func (s *Server) checks() []admin.Check {
	return []admin.Check{
		{Name: "clients", Err: s.admits()},
		{Name: "settings", Err: s.settingsFault()},
		{Name: "store", Err: s.storeFault()},
	}
}

// storeFault is why messages cannot be stored, in all queues or in some, or nil.
func (s *Server) storeFault() error {
	if fault := s.unstorable.Load(); fault != nil {
		return *fault
	}
	return nil
}

// watchStore notes whether messages can be stored while ctx lives, and says so when it changes.
func (s *Server) watchStore(ctx context.Context) {
	var since time.Time
	s.wg.Go(func() {
		s.broker.WatchStore(ctx, s.cfg.NATS.PublishTimeout, func(err error) {
			switch before := s.unstorable.Load(); {
			case err == nil && before != nil:
				s.unstorable.Store(nil)
				s.log.Warn("messages can be stored again", "after", time.Since(since).Round(time.Second).String())
			case err != nil:
				if before == nil {
					since = time.Now()
					s.log.Error("messages cannot be stored", "err", err)
				}
				s.unstorable.Store(&err)
			}
		})
	})
}

// errDraining is why a drained server is not ready.
var errDraining = errors.New("drained by an operator, clients are sent to other nodes")

// running says whether clients may be admitted.
func (s *Server) running() bool { return s.live.Load() && !s.env.Stopping.Load() }
