package connections

import (
	"cmp"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/internal/socket"
)

// keepAliveInterval is both the idle time before the first TCP keep-alive probe and the time between probes. Three
// unanswered probes close the connection.
const keepAliveInterval = 15 * time.Second

// errConnectionLimit is the ERROR for a CONNECT at limits.connections. Clients may depend on its exact text.
var errConnectionLimit = clienterr.New("connection_limit", "connection limit reached")

// Registry holds all connections of a server. It enforces the connection limits, finds connections by id and by user,
// and acts on all of them at once. Its methods are safe for concurrent use.
type Registry struct {
	env              *session.Env
	pending          *listen.PendingPool             // the connections that have not logged in
	wg               sync.WaitGroup                  // waits for the last goroutine of each connection
	rejectedByReason [numRejectReasons]atomic.Uint64 // refused connections, by reason

	isMemoryExhausted atomic.Bool // publishers are paused, and closing connections has not helped

	// mu guards the fields below. Code that needs both mu and a connection's mutex must lock mu first.
	mu                  sync.Mutex
	conns               map[*session.Conn]*connEntry
	connCountByUser     map[string]int // connections per user; only counted if limits.connections_per_user is set
	connCountByOwner    map[string]int // connections per owner; only counted if limits.user_share applies
	index               sessionIndex
	lastLogout          *logout
	connsTowardLimit    int // logged-in connections, which count against limits.connections
	acceptedByTransport [session.NumTransports]uint64
	closedConnTraffic   session.TrafficTotals // the traffic of connections that have ended
}

var _ session.Owner = (*Registry)(nil)

// connEntry is the registry's state for one connection.
type connEntry struct {
	ended   chan struct{} // closed when the connection has ended and left the registry
	netConn net.Conn
	ticket  *listen.Ticket // set before the session starts; nil for the host application

	// Guarded by Registry.mu.
	countsTowardLimit bool   // the connection counts against limits.connections
	user              string // the user under whom the connection counts against limits.connections_per_user, or empty
	owner             string // the owner under whom the connection counts against limits.user_share, or empty

	// lastLogout is the last logout before the client was accepted. It is nil once the client has logged in.
	lastLogout *logout
}

// New returns an empty registry whose connections use env. At most maxPending connections may be waiting to log in. If
// memoryLimit is not 0, those connections may use only a part of it.
func New(env *session.Env, maxPending int, memoryLimit config.Size) *Registry {
	r := &Registry{
		env: env, conns: make(map[*session.Conn]*connEntry), index: newSessionIndex(), lastLogout: &logout{},
		connCountByUser: make(map[string]int), connCountByOwner: make(map[string]int),
	}
	r.pending = listen.NewPendingPool(maxPending, int64(memoryLimit/pendingDivisor), func(client netip.Addr) {
		r.rejectedByReason[rejectReasonConnFlood].Add(1)
		env.Logs.LogLimiter.Logger(env.Logs.Log, client).Warn("too many connections have not logged in, closed an old one",
			"remote", client.String(), "limit", maxPending, "limit_per_address", maxPending/2)
	})
	return r
}

// LimitPending returns a listener whose sockets count as connections that have not logged in, from the moment they are
// accepted. It takes ownership of l, which must be a TCP listener.
func (r *Registry) LimitPending(l net.Listener) net.Listener { return r.pending.Listen(l) }

// Admit starts a session for a new socket and returns its connection. upgradeRequest is the HTTP request that opened a
// WebSocket, or nil. Until the client has logged in, the session may be aborted to make room for newer connections.
// Admit closes the socket and returns nil if the server is stopping.
func (r *Registry) Admit(nc net.Conn, protocol session.Protocol, upgradeRequest *http.Request) *session.Conn {
	if tcp, ok := listen.TCPSocket(nc); ok {
		// The error is ignored: if the socket is already broken, the session's first read reports it.
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{
			Enable: true, Idle: keepAliveInterval, Interval: keepAliveInterval, Count: 3,
		})
	}
	// Count the session instead of its socket. A session can outlive its socket, and a SockJS session has none.
	nc = listen.DetachTicket(nc)
	c, e := r.addConn(nc, protocol, upgradeRequest)
	if c == nil {
		r.rejectedByReason[rejectReasonStopping].Add(1)
		_ = nc.Close() // The connection is refused, so an error from Close does not matter.
		return nil
	}
	if c.Transport() != session.InProcess {
		e.ticket = r.pending.Add(socket.RemoteIP(nc), c.Abort)
		e.ticket.AddMemory(listen.RequestMemory(upgradeRequest))
		c.Memory().AddBeforeLogin = e.ticket.AddMemory
		listen.SetTicket(nc, e.ticket)
	}
	r.wg.Add(1)
	c.Start(func() {
		e.ticket.Remove()
		r.removeConn(c)
		r.wg.Done()
	})
	return c
}

// addConn creates and registers the connection for a new socket. It returns nil if the server accepts no connections.
func (r *Registry) addConn(nc net.Conn, protocol session.Protocol, upgradeRequest *http.Request) (*session.Conn, *connEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.env.Stopping.Load() || r.env.Draining.Load() && session.TransportOf(nc) != session.InProcess {
		return nil, nil
	}
	c, e := session.NewConn(r.env, r, nc, protocol, upgradeRequest), &connEntry{ended: make(chan struct{}), netConn: nc}
	if c.Transport() != session.InProcess {
		e.lastLogout = r.lastLogout
	}
	r.conns[c] = e
	r.acceptedByTransport[c.Transport()]++
	return c, e
}

// removeConn removes a connection that has ended and adds its traffic to the totals.
func (r *Registry) removeConn(c *session.Conn) {
	r.ReleaseConnectionSlot(c)
	r.mu.Lock()
	e := r.conns[c]
	delete(r.conns, c)
	r.closedConnTraffic.Add(c.Traffic(), c.Transport())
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

// ClientCount returns the number of clients that have logged in, excluding the host application.
func (r *Registry) ClientCount() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.connsTowardLimit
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
func (r *Registry) Connections() []adminapi.Connection {
	conns := r.Conns()
	descriptions := make([]adminapi.Connection, 0, len(conns))
	for _, c := range conns {
		if description, ok := c.Describe(); ok {
			descriptions = append(descriptions, description)
		}
	}
	slices.SortFunc(descriptions, func(a, b adminapi.Connection) int {
		return cmp.Or(a.ConnectedAt.Compare(b.ConnectedAt), strings.Compare(a.ID, b.ID))
	})
	return descriptions
}

// CheckConnectionLimit implements session.Owner.
func (r *Registry) CheckConnectionLimit(c *session.Conn) error {
	if c.Transport() == session.InProcess {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.checkConnectionLimitLocked()
}

// checkConnectionLimitLocked returns an error, and counts a rejected connection, if the server is at
// limits.connections. The caller holds r.mu.
func (r *Registry) checkConnectionLimitLocked() error {
	if limit := r.env.Limits.Connections; limit > 0 && r.connsTowardLimit >= limit {
		r.rejectedByReason[rejectReasonConnLimit].Add(1)
		return errConnectionLimit
	}
	return nil
}

// AcquireSlots implements session.Owner. Connections of the host application count against no limit.
func (r *Registry) AcquireSlots(c *session.Conn, user, owner string) error {
	if c.Transport() == session.InProcess {
		return nil
	}
	e, err := r.countLogin(c, user, owner)
	if err != nil {
		return err
	}
	e.ticket.Remove()
	listen.MarkLoggedIn(e.netConn)
	return nil
}

// countLogin counts c against all connection limits, or against none if it returns an error.
func (r *Registry) countLogin(c *session.Conn, user, owner string) (*connEntry, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.checkConnectionLimitLocked(); err != nil {
		return nil, err
	}
	e := r.conns[c]
	maxPerOwner := share.Limit(owner, r.env.Limits.Connections, r.env.Limits.UserShare)
	if maxPerOwner > 0 && r.connCountByOwner[owner] >= maxPerOwner {
		r.rejectedByReason[rejectReasonConnLimit].Add(1)
		return nil, clienterr.New("connection_limit",
			fmt.Sprintf("connection limit reached for this user, limits.user_share allows %d of limits.connections", maxPerOwner))
	}
	if limit := r.env.Limits.ConnectionsPerUser; limit > 0 && user != "" {
		if r.connCountByUser[user] >= limit {
			return nil, clienterr.New("connection_limit",
				fmt.Sprintf("connection limit reached for this user, limits.connections_per_user is %d", limit))
		}
		r.connCountByUser[user]++
		e.user = user
	}
	if maxPerOwner > 0 {
		r.connCountByOwner[owner]++
		e.owner = owner
	}
	e.countsTowardLimit = true
	r.connsTowardLimit++
	return e, nil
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
	e := r.conns[c]
	if !e.countsTowardLimit {
		return
	}
	e.countsTowardLimit = false
	r.connsTowardLimit--
	if e.owner == "" {
		return
	}
	if r.connCountByOwner[e.owner]--; r.connCountByOwner[e.owner] == 0 {
		delete(r.connCountByOwner, e.owner)
	}
}
