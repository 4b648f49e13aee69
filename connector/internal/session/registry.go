package session

import (
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

const (
	// keepAlive finds peers that vanished: idle and interval of TCP's probes, 3 of them (DESIGN section 3).
	keepAlive = 15 * time.Second
	// refusedRoom is how many connections above the limit are held to be told so; more are closed at once.
	refusedRoom = 256
)

// Registry holds all connections of a server. It enforces the connection limits, finds connections by id and by user,
// and acts on all of them at once. Its methods are safe for concurrent use.
type Registry struct {
	env      *Env
	wg       sync.WaitGroup            // the reader goroutines
	rejected [rejections]atomic.Uint64 // sockets that got no session, by reason

	// Guarded by mu, which is locked before the mutex of any connection.
	mu       sync.Mutex
	conns    map[*Conn]struct{}
	users    map[string]int // connections per user; only counted if limits.connections_per_user is set
	roll     roll
	taken    int // connections that count against limits.connections
	locals   int // connections of the host application
	accepted [traffic.NumTransports]uint64
	past     traffic.Sums // the traffic of connections that have ended
}

// NewRegistry returns an empty registry whose connections use env.
func NewRegistry(env *Env) *Registry {
	return &Registry{env: env, conns: make(map[*Conn]struct{}), users: make(map[string]int), roll: newRoll()}
}

// Admit starts the session of a new socket. The slot below limits.connections is taken here; who gets none is told so
// at the handshake. nil: the socket is closed instead.
func (r *Registry) Admit(nc net.Conn, upgrade *http.Request) *Conn {
	h := r.env.handshakeOf(upgrade)
	raw := nc
	for over, ok := raw.(interface{ NetConn() net.Conn }); ok; over, ok = raw.(interface{ NetConn() net.Conn }) {
		raw = over.NetConn()
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{ // A socket that is gone shows at the first read.
			Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3,
		})
	}
	r.mu.Lock()
	c, why := r.enter(nc, h)
	r.mu.Unlock()
	if c == nil {
		r.rejected[why].Add(1)
		_ = nc.Close() // Nobody was promised anything.
		return nil
	}
	r.wg.Go(func() {
		defer r.forget(c)
		c.serve()
	})
	return c
}

// enter makes the session of a new socket and gives it a slot, or tells why there is none for it. s.mu is held.
func (r *Registry) enter(nc net.Conn, h handshake) (*Conn, rejection) {
	local := traffic.TransportOf(nc) == traffic.Local // Needs no slot.
	limit := r.env.Limits.Connections
	refused := !local && limit > 0 && r.taken >= limit
	switch {
	case r.env.Stopping.Load(), !local && r.env.Draining.Load():
		return nil, rejectedStopping
	case refused && len(r.conns)-r.taken-r.locals >= refusedRoom:
		return nil, rejectedFlood
	}
	c := newConn(r, nc, h, refused)
	r.conns[c] = struct{}{}
	r.accepted[c.via]++
	switch {
	case local:
		r.locals++
	case refused:
		r.rejected[rejectedLimit].Add(1)
	default:
		r.taken++
	}
	return c, 0
}

func (r *Registry) forget(c *Conn) {
	r.freeSlot(c)
	r.mu.Lock()
	delete(r.conns, c)
	r.past.Add(&c.traffic, c.via)
	if c.via == traffic.Local {
		r.locals--
	}
	r.mu.Unlock()
	r.env.Metrics.Ended(time.Since(c.began))
	close(c.ended)
}

// seat gives a session that has an identity one of that user's connections.
func (r *Registry) seat(c *Conn) error {
	limit := r.env.Limits.ConnectionsPerUser
	c.mu.Lock()
	user := c.who.Name
	c.mu.Unlock()
	if limit == 0 || user == "" || c.via == traffic.Local {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.users[user] >= limit {
		return clienterr.New("connection_limit", fmt.Sprintf("connection limit reached for this user, limits.connections_per_user is %d", limit))
	}
	r.users[user]++
	c.user = user
	return nil
}

// unseat takes back what seat gave, once.
func (r *Registry) unseat(c *Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c.user == "" {
		return
	}
	if r.users[c.user]--; r.users[c.user] == 0 {
		delete(r.users, c.user)
	}
}

// freeSlot gives back the slot of a session that only waits for its peer to close.
func (r *Registry) freeSlot(c *Conn) {
	r.mu.Lock()
	if !c.refused && c.via != traffic.Local {
		r.taken--
		c.refused = true // It has none any more.
	}
	r.mu.Unlock()
}

// sessions are all connections now.
func (r *Registry) Conns() []*Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	conns := make([]*Conn, 0, len(r.conns))
	for c := range r.conns {
		conns = append(conns, c)
	}
	return conns
}
