package connector

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// listenerUpdateInterval is how often a cluster node checks whether its STOMP ports should be open.
const listenerUpdateInterval = 100 * time.Millisecond

// clusterListener is the socket of a STOMP listener on a cluster node. It is paused while the node waits for the other
// nodes. Client libraries try their next address if a connection is refused, but often not if CONNECT gets an ERROR.
type clusterListener struct {
	*listen.Pausable
	name string
}

// pauseUntilClusterIsReady replaces l with a listener that updateClusterListeners controls.
func (s *Server) pauseUntilClusterIsReady(l net.Listener, name string) net.Listener {
	paused := listen.NewPausable(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.clusterListeners = append(s.clusterListeners, clusterListener{paused, name})
	return paused
}

// runClusterListeners calls updateClusterListeners until ctx is done, and logs each new error.
func (s *Server) runClusterListeners(ctx context.Context) {
	ticker := time.NewTicker(listenerUpdateInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		s.retryWithBackoff(ctx, "failed to open a listener; retrying", s.updateClusterListeners)
		select {
		case <-ticker.C:
		case <-ctx.Done():
		}
	}
}

// updateClusterListeners opens the STOMP ports if the node has joined its cluster and reaches a majority, and closes
// them otherwise.
func (s *Server) updateClusterListeners() (err error) {
	isClusterReady := s.natsInitialized.Load() && s.broker.CheckReady() == nil
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.clusterListeners {
		if isClusterReady {
			err = errors.Join(err, l.Resume())
		} else {
			l.Pause()
		}
	}
	return err
}

// checkClusterListeners returns an error if a STOMP port of a cluster node is closed, unless it is optional and cannot
// be opened.
func (s *Server) checkClusterListeners() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.clusterListeners {
		if err := l.Err(); err != nil && (!s.cfg.Listeners.Optional || errors.Is(err, listen.ErrPaused)) {
			return fmt.Errorf("listeners.%s: %w", l.name, err)
		}
	}
	return nil
}
