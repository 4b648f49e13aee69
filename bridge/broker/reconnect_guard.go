package broker

import (
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

// reconnectGuard keeps a publish from being sent over a newer connection than the caller intended. With nats.go alone,
// a publish that was about to start when the connection broke is sent over the next connection, where it overtakes the
// messages that were lost. The guard numbers the connections (their generation) and delays a reconnect until no publish
// of the previous generation is in flight.
//
// Its methods are safe for concurrent use. A nil guard stands for a connection that cannot break.
type reconnectGuard struct {
	generation atomic.Uint64
	inFlight   [2]atomic.Int64 // number of publishes in flight, indexed by generation%2
	dialed     atomic.Bool     // a connection was established in this generation
}

// currentGeneration implements Conn.Generation.
func (g *reconnectGuard) currentGeneration() uint64 {
	if g == nil {
		return 0
	}
	return g.generation.Load()
}

// tryBeginPublish implements Conn.TryBeginPublish.
func (g *reconnectGuard) tryBeginPublish(generation uint64) bool {
	if g == nil {
		return true
	}
	g.inFlight[generation%2].Add(1)
	if g.generation.Load() == generation {
		return true
	}
	g.inFlight[generation%2].Add(-1)
	return false
}

// endPublish implements Conn.EndPublish.
func (g *reconnectGuard) endPublish(generation uint64) {
	if g != nil {
		g.inFlight[generation%2].Add(-1)
	}
}

// markBroken records that the connection broke by incrementing the generation counter. Repeated calls have no effect
// until a new connection has been established.
func (g *reconnectGuard) markBroken() {
	if g.dialed.CompareAndSwap(true, false) {
		g.generation.Add(1)
	}
}

// errPublishInFlight rejects a connection attempt while a publish on the previous, broken connection is still in
// flight.
var errPublishInFlight = errors.New("a publish of the broken connection is under way")

// guardedDialer dials only when its reconnectGuard allows it.
type guardedDialer struct {
	guard *reconnectGuard
	next  nats.CustomDialer
}

// Dial implements nats.CustomDialer.
func (d guardedDialer) Dial(network, address string) (net.Conn, error) {
	// generation+1 has the same parity as the previous generation.
	if previous := d.guard.generation.Load() + 1; d.guard.inFlight[previous%2].Load() > 0 {
		// Do not wait here. The publish needs the lock that nats.go holds during Dial, and the next attempt follows
		// soon.
		return nil, errPublishInFlight
	}
	c, err := d.next.Dial(network, address)
	if err == nil {
		d.guard.dialed.Store(true)
	}
	return c, err
}

// wrapDialer is a nats.Option that wraps the connection's dialer in a guardedDialer.
func (g *reconnectGuard) wrapDialer(o *nats.Options) error {
	next := o.CustomDialer
	if next == nil {
		timeout := o.Timeout
		if timeout <= 0 {
			timeout = 2 * time.Second
		}
		next = &net.Dialer{Timeout: timeout}
	}
	o.CustomDialer = guardedDialer{g, next}
	return nil
}
