// Package registry holds all connections of a server. It admits new sockets, enforces the connection limits and
// memory_limit, finds connections by id and by user, and closes them when the server stops.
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
	// keepAliveInterval is both the idle time before the first TCP keep-alive probe and the time between probes. Three
	// unanswered probes close the connection.
	keepAliveInterval = 15 * time.Second
	// maxOverLimitConns is how many connections above limits.connections may wait for their ERROR frame. Further
	// connections are closed at once.
	maxOverLimitConns = 256
)

// Registry holds all connections of a server. It enforces the connection limits, finds connections by id and by user,
// and acts on all of them at once. Its methods are safe for concurrent use.
type Registry struct {
	env              *session.Env
	wg               sync.WaitGroup                  // waits for the reader goroutine of each connection
	rejectedByReason [numRejectReasons]atomic.Uint64 // refused connections, by reason

	// mu guards the fields below. Code that needs both mu and a connection's mutex must lock mu first.
	mu                  sync.Mutex
	conns               map[*session.Conn]*connEntry
	connCountByUser     map[string]int // connections per user; only counted if limits.connections_per_user is set
	index               sessionIndex
	connsTowardLimit    int // connections that count against limits.connections
	inProcessConnCount  int // connections of the host application
	acceptedByTransport [traffic.NumTransports]uint64
	closedConnTraffic   traffic.CounterTotals // the traffic of connections that have ended
}

var _ session.Owner = (*Registry)(nil)

// connEntry is the registry's state for one connection.
type connEntry struct {
	ended chan struct{} // closed when the connection has ended and left the registry

	// Guarded by Registry.mu.
	countsTowardLimit bool   // the connection counts against limits.connections
	user              string // the user under whom the connection counts against limits.connections_per_user, or empty
}

// New returns an empty registry whose connections use env.
func New(env *session.Env) *Registry {
	return &Registry{env: env, conns: make(map[*session.Conn]*connEntry), connCountByUser: make(map[string]int), index: newSessionIndex()}
}

// Admit starts a session for a new socket and returns its connection. upgradeRequest is the HTTP request that opened a
// WebSocket, or nil. A client above limits.connections still gets a session, which responds to CONNECT with an ERROR.
// Admit closes the socket and returns nil if the server is stopping or too many clients are above the limit.
func (r *Registry) Admit(nc net.Conn, upgradeRequest *http.Request) *session.Conn {
	raw := nc
	for wrapper, ok := raw.(interface{ NetConn() net.Conn }); ok; wrapper, ok = raw.(interface{ NetConn() net.Conn }) {
		raw = wrapper.NetConn()
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		// The error is ignored: if the socket is already broken, the session's first read reports it.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable: true, Idle: keepAliveInterval, Interval: keepAliveInterval, Count: 3,
		})
	}
	r.mu.Lock()
	c, reason := r.addConn(nc, upgradeRequest)
	r.mu.Unlock()
	if c == nil {
		r.rejectedByReason[reason].Add(1)
		_ = nc.Close() // The connection is refused, so an error from Close does not matter.
		return nil
	}
	r.wg.Go(func() {
		defer r.removeConn(c)
		c.Serve()
	})
	return c
}

// addConn creates and registers the connection for a new socket. It returns nil and the reason if the socket must be
// closed at once. The caller holds r.mu.
func (r *Registry) addConn(nc net.Conn, upgradeRequest *http.Request) (*session.Conn, rejectReason) {
	// Connections of the host application do not count against limits.connections.
	isInProcess := traffic.TransportOf(nc) == traffic.InProcess
	limit := r.env.Limits.Connections
	overLimit := !isInProcess && limit > 0 && r.connsTowardLimit >= limit
	switch {
	case r.env.Stopping.Load(), !isInProcess && r.env.Draining.Load():
		return nil, rejectReasonStopping
	case overLimit && len(r.conns)-r.connsTowardLimit-r.inProcessConnCount >= maxOverLimitConns:
		return nil, rejectReasonConnFlood
	}
	c := session.NewConn(r.env, r, nc, upgradeRequest, overLimit)
	r.conns[c] = &connEntry{ended: make(chan struct{}), countsTowardLimit: !isInProcess && !overLimit}
	r.acceptedByTransport[c.Transport()]++
	switch {
	case isInProcess:
		r.inProcessConnCount++
	case overLimit:
		r.rejectedByReason[rejectReasonConnLimit].Add(1)
	default:
		r.connsTowardLimit++
	}
	return c, 0
}

// removeConn removes a connection that has ended and adds its traffic to the totals.
func (r *Registry) removeConn(c *session.Conn) {
	r.ReleaseConnectionSlot(c)
	r.mu.Lock()
	e := r.conns[c]
	delete(r.conns, c)
	r.closedConnTraffic.Add(c.Traffic(), c.Transport())
	if c.Transport() == traffic.InProcess {
		r.inProcessConnCount--
	}
	r.mu.Unlock()
	r.env.Metrics.ObserveConnDuration(c.Age())
	close(e.ended)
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

// RecheckUsers checks every connection against the users file. Call it after the file has been reloaded.
func (r *Registry) RecheckUsers() {
	for _, c := range r.Conns() {
		c.RecheckUser()
	}
}

// Connections describes this node's open connections that have logged in, oldest first.
func (r *Registry) Connections() []admin.Connection {
	conns := r.Conns()
	descriptions := make([]admin.Connection, 0, len(conns))
	for _, c := range conns {
		if description, ok := c.Describe(); ok {
			descriptions = append(descriptions, description)
		}
	}
	slices.SortFunc(descriptions, func(a, b admin.Connection) int {
		return cmp.Or(a.ConnectedAt.Compare(b.ConnectedAt), strings.Compare(a.ID, b.ID))
	})
	return descriptions
}

// AcquireUserSlot implements session.Owner.
func (r *Registry) AcquireUserSlot(c *session.Conn, user string) error {
	limit := r.env.Limits.ConnectionsPerUser
	if limit == 0 || user == "" || c.Transport() == traffic.InProcess {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.connCountByUser[user] >= limit {
		return clienterr.New("connection_limit",
			fmt.Sprintf("connection limit reached for this user, limits.connections_per_user is %d", limit))
	}
	r.connCountByUser[user]++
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
	if r.connCountByUser[user]--; r.connCountByUser[user] == 0 {
		delete(r.connCountByUser, user)
	}
}

// ReleaseConnectionSlot implements session.Owner.
func (r *Registry) ReleaseConnectionSlot(c *session.Conn) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.conns[c]; e.countsTowardLimit {
		e.countsTowardLimit = false
		r.connsTowardLimit--
	}
}
