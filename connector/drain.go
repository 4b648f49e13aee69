package connector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// errDraining is why a drained server is not ready.
var errDraining = errors.New("drained by an operator, clients are sent to other nodes")

// drain ends the sessions of all clients as Shutdown does, and lets nobody in from then on: they connect again, elsewhere. What the
// host program does goes on. It returns how many sessions there were, when they are over. Only Shutdown and a new start undo it.
func (s *Server) drain(ctx context.Context) (int, error) {
	s.draining.Store(true)
	s.closeListeners("tcp", "tls", "ws", "wss", served)
	clients := slices.DeleteFunc(s.sessions(), func(c *conn) bool { return c.via == traffic.Local })
	haltPulls(clients) // First, so that nothing given back goes to another of them.
	for _, c := range clients {
		c.shutdown()
	}
	late := time.AfterFunc(partingTime, s.cutClients)
	defer late.Stop()
	for i, c := range clients {
		select {
		case <-c.ended:
		case <-ctx.Done():
			return i, fmt.Errorf("the sessions of some clients are not over yet: %w", ctx.Err())
		}
	}
	return len(clients), nil
}
