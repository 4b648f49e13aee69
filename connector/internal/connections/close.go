package connections

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// shutdownGracePeriod is how long clients have to read their remaining frames when the server stops or is drained.
const shutdownGracePeriod = 5 * time.Second

// Drain closes the connections of all clients gracefully and waits until they have ended or ctx is done. It returns how
// many have ended. Connections of the host application stay open. The caller sets Env.Draining first.
func (r *Registry) Drain(ctx context.Context) (int, error) {
	clients := slices.DeleteFunc(r.Conns(), func(c *session.Conn) bool { return c.Transport() == session.InProcess })
	// Stop fetching on all clients first. Otherwise the messages that one client requeues could be delivered to another
	// client that is about to close.
	haltPullsOf(clients)
	for _, c := range clients {
		c.Shutdown()
	}
	abortTimer := time.AfterFunc(shutdownGracePeriod, r.abortClients)
	defer abortTimer.Stop()
	for i, c := range clients {
		if err := r.waitUntilConnRemoved(ctx, c); err != nil {
			return i, fmt.Errorf("some client connections are still open: %w", err)
		}
	}
	return len(clients), nil
}

// FailClients closes the connections of all clients with the ERROR for err, and does not wait for them to end.
// Connections of the host application stay open.
func (r *Registry) FailClients(err error) {
	for _, c := range r.Conns() {
		if c.Transport() != session.InProcess {
			c.Fail(err)
		}
	}
}

// haltPullsOf stops the subscriptions of conns from fetching messages and waits until no message is in flight.
func haltPullsOf(conns []*session.Conn) {
	var pulls []backend.Pull
	for _, c := range conns {
		pulls = append(pulls, c.Pulls()...)
	}
	for _, p := range pulls {
		p.Halt()
	}
	for _, p := range pulls {
		<-p.Halted()
	}
}

// abortClients aborts all remaining connections except those of the host application.
func (r *Registry) abortClients() {
	for _, c := range r.Conns() {
		if c.Transport() != session.InProcess {
			c.Abort()
		}
	}
}

// HaltPulls stops all subscriptions from fetching messages and waits until no message is in flight. Call it before
// CloseAll, so that requeued messages do not go to another connection that is about to close.
func (r *Registry) HaltPulls() { haltPullsOf(r.Conns()) }

// CloseAll closes all client connections gracefully and calls closeInProcessConns to close those of the host
// application. It then waits until all have ended. If ctx is done first, it aborts the remaining connections and
// returns an error. The caller sets Env.Stopping first.
func (r *Registry) CloseAll(ctx context.Context, closeInProcessConns func()) error {
	for _, c := range r.Conns() {
		if c.Transport() != session.InProcess {
			c.Shutdown()
		}
	}
	abortTimer := time.AfterFunc(shutdownGracePeriod, r.abortClients)
	defer abortTimer.Stop()
	closeInProcessConns()
	var err error
	for _, c := range r.Conns() {
		if err = r.waitUntilConnRemoved(ctx, c); err != nil {
			break
		}
	}
	if err == nil {
		return nil
	}
	remainingConns := r.Conns()
	for _, c := range remainingConns {
		c.Abort()
	}
	for _, c := range remainingConns {
		_ = r.waitUntilConnRemoved(context.WithoutCancel(ctx), c) // This cannot fail, because the context is never canceled.
	}
	return fmt.Errorf("connections were closed forcibly: %w", err)
}

// Wait waits for the goroutines of all connections. Admit must not be called during or after Wait.
func (r *Registry) Wait() { r.wg.Wait() }

// Kick closes the connection with the given id. If errorText is not empty, the client first receives it in an ERROR
// frame. Kick reports whether this node has the connection, and does not wait for the connection to end.
func (r *Registry) Kick(id, errorText string) bool {
	for _, c := range r.Conns() {
		if c.ID() == id {
			c.Kick(errorText)
			return true
		}
	}
	return false
}

// waitUntilConnRemoved waits until c has left the registry or ctx is done.
func (r *Registry) waitUntilConnRemoved(ctx context.Context, c *session.Conn) error {
	r.mu.Lock()
	e := r.conns[c]
	r.mu.Unlock()
	if e == nil {
		return nil
	}
	select {
	case <-e.ended:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
