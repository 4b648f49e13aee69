package registry

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/session"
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
	env      *session.Env
	wg       sync.WaitGroup            // the reader goroutines
	rejected [rejections]atomic.Uint64 // sockets that got no session, by reason

	// Guarded by mu, which is locked before the mutex of any connection.
	mu       sync.Mutex
	conns    map[*session.Conn]*entry
	users    map[string]int // connections per user; only counted if limits.connections_per_user is set
	roll     roll
	taken    int // connections that count against limits.connections
	locals   int // connections of the host application
	accepted [traffic.NumTransports]uint64
	past     traffic.Sums // the traffic of connections that have ended
}

var _ session.Owner = (*Registry)(nil)

// entry is the registry's state for one connection.
type entry struct {
	ended chan struct{} // closed when the connection has ended and left the registry

	// Guarded by Registry.mu.
	hasSlot bool   // the connection counts against limits.connections
	user    string // the user whose limits.connections_per_user it counts against; empty if none
}

// New returns an empty registry whose connections use env.
func New(env *session.Env) *Registry {
	return &Registry{env: env, conns: make(map[*session.Conn]*entry), users: make(map[string]int), roll: newRoll()}
}

// Admit starts the session of a new socket. The slot below limits.connections is taken here; who gets none is told so
// at the handshake. nil: the socket is closed instead.
func (r *Registry) Admit(nc net.Conn, upgrade *http.Request) *session.Conn {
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
	c, why := r.enter(nc, upgrade)
	r.mu.Unlock()
	if c == nil {
		r.rejected[why].Add(1)
		_ = nc.Close() // Nobody was promised anything.
		return nil
	}
	r.wg.Go(func() {
		defer r.forget(c)
		c.Serve()
	})
	return c
}

// Conns returns a snapshot of all connections, including those that have not sent CONNECT yet.
func (r *Registry) Conns() []*session.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	conns := make([]*session.Conn, 0, len(r.conns))
	for c := range r.conns {
		conns = append(conns, c)
	}
	return conns
}

// RecheckPermissions closes every connection that has a subscription which the current policy does not allow.
func (r *Registry) RecheckPermissions() {
	for _, c := range r.Conns() {
		c.RecheckPermissions()
	}
}

// Connections returns the sessions that have had CONNECTED and are open, the oldest first. Those of this node only.
func (r *Registry) Connections() []admin.Connection {
	conns := r.Conns()
	list := make([]admin.Connection, 0, len(conns))
	for _, c := range conns {
		if shown, ok := c.Describe(); ok {
			list = append(list, shown)
		}
	}
	slices.SortFunc(list, func(a, b admin.Connection) int {
		return cmp.Or(a.ConnectedAt.Compare(b.ConnectedAt), strings.Compare(a.ID, b.ID))
	})
	return list
}

// RecheckUsers checks every connection against the users file, after that has been reloaded.
func (r *Registry) RecheckUsers() {
	for _, c := range r.Conns() {
		c.RecheckUser()
	}
}

// enter creates and registers the connection for a new socket. It returns nil and the reason if the socket must be closed
// at once. r.mu is held.
func (r *Registry) enter(nc net.Conn, upgrade *http.Request) (*session.Conn, rejection) {
	local := traffic.TransportOf(nc) == traffic.Local // The host application needs no slot.
	limit := r.env.Limits.Connections
	refused := !local && limit > 0 && r.taken >= limit
	switch {
	case r.env.Stopping.Load(), !local && r.env.Draining.Load():
		return nil, rejectedStopping
	case refused && len(r.conns)-r.taken-r.locals >= refusedRoom:
		return nil, rejectedFlood
	}
	c := session.NewConn(r.env, r, nc, upgrade, refused)
	r.conns[c] = &entry{ended: make(chan struct{}), hasSlot: !local && !refused}
	r.accepted[c.Transport()]++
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

// forget removes a connection that has ended and adds its traffic to the totals.
func (r *Registry) forget(c *session.Conn) {
	r.ReleaseSlot(c)
	r.mu.Lock()
	e := r.conns[c]
	delete(r.conns, c)
	r.past.Add(c.Traffic(), c.Transport())
	if c.Transport() == traffic.Local {
		r.locals--
	}
	r.mu.Unlock()
	r.env.Metrics.Ended(c.Age())
	close(e.ended)
}

// AcquireUserSlot implements session.Owner.
func (r *Registry) AcquireUserSlot(c *session.Conn, user string) error {
	limit := r.env.Limits.ConnectionsPerUser
	if limit == 0 || user == "" || c.Transport() == traffic.Local {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.users[user] >= limit {
		return clienterr.New("connection_limit", fmt.Sprintf("connection limit reached for this user, limits.connections_per_user is %d", limit))
	}
	r.users[user]++
	r.conns[c].user = user
	return nil
}

// ReleaseUserSlot implements session.Owner.
func (r *Registry) ReleaseUserSlot(c *session.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	user := r.conns[c].user
	if user == "" {
		return
	}
	if r.users[user]--; r.users[user] == 0 {
		delete(r.users, user)
	}
}

// ReleaseSlot implements session.Owner.
func (r *Registry) ReleaseSlot(c *session.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.conns[c]; e.hasSlot {
		e.hasSlot = false
		r.taken--
	}
}
