package broker

import (
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// Role is the purpose of a connection.
type Role int

const (
	// DataRole is the role of Broker.DataConn.
	DataRole Role = iota
	// ControlRole is the role of Broker.ControlConn.
	ControlRole
	// WildcardRole is the role of Broker.WildcardConn.
	WildcardRole
	numRoles
)

// String returns the role's name, which appears in logs and in the connection name on the server.
func (r Role) String() string { return [...]string{"data", "control", "wide"}[r] }

const (
	// maxSameServerRetries is how many times a connection retries the server that the other connections are still
	// using. After that, all connections switch to the next server.
	maxSameServerRetries = 3
	// maxForcedReconnects limits how often connections are forced to reconnect so that all of them use the same server.
	// A limit is needed because a host name that resolves to several servers can send each reconnect to a different
	// server.
	maxForcedReconnects = 8
)

// connGroup keeps all NATS connections of a node on the same server. This is necessary because NATS keeps a SUBSCRIBE
// and a later SEND in order only within one server. Each connection reconnects on its own and never gives up, but all
// connections try the same target server.
type connGroup struct {
	log     *slog.Logger
	members [numRoles]*groupMember

	mu         sync.Mutex
	targetHost string // guarded by mu; host:port of the server that all connections should use
	// forcedReconnectCount counts the forced reconnects to the target server. It is reset when all connections are on
	// the same server, and is guarded by mu.
	forcedReconnectCount int
	onConnect            func(Role) // guarded by mu
}

type groupMember struct {
	role Role
	conn *Conn

	// connGroup.mu guards nc and all fields after it.
	nc                *nats.Conn // the connection that conn wraps; nil until add or handleConnect has run
	connected         bool
	serverID          string
	lastHost          string // host:port of the latest connection attempt
	reconnectAttempts int    // number of attempts since the connection was last up
	lastErr           error  // error of the latest failed attempt
}

func newConnGroup(log *slog.Logger, conns [numRoles]*Conn) *connGroup {
	g := &connGroup{log: log}
	for r, c := range conns {
		c.reconnectGuard, c.denials = new(reconnectGuard), new(denialTracker)
		g.members[r] = &groupMember{role: Role(r), conn: c}
	}
	return g
}

// options returns the options that make a connection part of the group. urls are the servers for its first attempts.
func (g *connGroup) options(r Role, urls []string) []nats.Option {
	g.mu.Lock()
	targetHost := g.targetHost
	g.mu.Unlock()
	return []nats.Option{
		func(o *nats.Options) error {
			o.Url, o.Servers = "", urls
			if targetHost != "" {
				o.Servers, o.NoRandomize = moveHostToFront(urls, targetHost), true
			}
			return nil
		},
		g.members[r].conn.reconnectGuard.wrapDialer,
		nats.ReconnectToServer(func(servers []nats.Server, _ nats.ServerInfo) (*nats.Server, time.Duration) {
			return g.pickServer(r, servers)
		}),
		nats.ConnectHandler(func(nc *nats.Conn) { g.handleConnect(r, nc, true) }),
		nats.ReconnectHandler(func(nc *nats.Conn) {
			g.log.Info("reconnected to NATS", "role", r.String(), "url", nc.ConnectedUrlRedacted())
			g.handleConnect(r, nc, true)
		}),
		nats.ReconnectErrHandler(func(_ *nats.Conn, err error) { g.recordFailure(r, err) }),
	}
}

// add registers a new connection with the group. nats.go may already have called handleConnect for that connection.
func (g *connGroup) add(r Role, nc *nats.Conn) {
	g.mu.Lock()
	g.members[r].nc = nc
	g.mu.Unlock()
	g.handleConnect(r, nc, false)
}

// setOnConnect registers f to be called each time a connection is established. The first call may happen before
// setOnConnect returns, and f runs on any goroutine.
func (g *connGroup) setOnConnect(f func(Role)) {
	g.mu.Lock()
	g.onConnect = f
	g.mu.Unlock()
}

// pickServer chooses the server and the delay for the next attempt of a connection that is down. nats.go calls it with
// that connection's lock held.
func (g *connGroup) pickServer(r Role, servers []nats.Server) (*nats.Server, time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.members[r]
	m.conn.reconnectGuard.markConnectionBroken()
	m.connected = false
	m.reconnectAttempts++
	serverIndexOf := func(host string) int {
		return slices.IndexFunc(servers, func(s nats.Server) bool { return s.URL.Host == host })
	}
	if m.lastHost == g.targetHost && (!g.isAnyConnected() || m.reconnectAttempts > maxSameServerRetries) {
		g.targetHost = servers[(serverIndexOf(g.targetHost)+1)%len(servers)].URL.Host
	}
	i := max(serverIndexOf(g.targetHost), 0)
	g.targetHost = servers[i].URL.Host
	m.lastHost = g.targetHost
	return &servers[i], reconnectDelay(m.reconnectAttempts, len(servers))
}

// isAnyConnected reports whether at least one connection is up. The caller must hold g.mu.
func (g *connGroup) isAnyConnected() bool {
	return slices.ContainsFunc(g.members[:], func(m *groupMember) bool { return m.connected })
}

// reconnectDelay returns the delay before a connection attempt. The delay is short until every server has been tried
// once. It always includes jitter, so that the nodes of a cluster do not reconnect at the same moment.
func reconnectDelay(attempt, serverCount int) time.Duration {
	jitter := func(d time.Duration) time.Duration {
		return rand.N(d) //nolint:gosec // jitter, not a secret
	}
	switch {
	case attempt <= serverCount:
		return 10*time.Millisecond + jitter(90*time.Millisecond)
	case attempt < 60:
		return 250*time.Millisecond + jitter(250*time.Millisecond)
	}
	return time.Second + jitter(time.Second)
}

// handleConnect records that a connection is up, and forces connections that are on another server to reconnect. If
// callOnConnect is set, it calls the onConnect callback.
func (g *connGroup) handleConnect(r Role, nc *nats.Conn, callOnConnect bool) {
	m := g.members[r]
	connGeneration := m.conn.ReconnectGeneration()
	serverID, host := nc.ConnectedServerId(), hostPort(nc.ConnectedUrl())
	if serverID == "" {
		return // The connection is already down again. nats.go calls handleConnect after the next reconnect.
	}
	g.mu.Lock()
	if m.conn.ReconnectGeneration() != connGeneration {
		g.mu.Unlock()
		return // The connection broke after its server ID was read, so that ID is out of date.
	}
	m.nc, m.connected, m.serverID, m.lastHost, m.reconnectAttempts, m.lastErr = nc, true, serverID, host, 0, nil
	if !slices.ContainsFunc(g.members[:], func(o *groupMember) bool { return o != m && o.connected && o.lastHost == g.targetHost }) {
		g.targetHost = host
	}
	connsToReconnect := g.selectConnsToReconnect()
	onConnect := g.onConnect
	g.mu.Unlock()
	for _, nc := range connsToReconnect {
		// The error can be ignored, because ForceReconnect fails only if the connection has been closed for good.
		_ = nc.ForceReconnect()
	}
	if callOnConnect && onConnect != nil {
		onConnect(r)
	}
}

// selectConnsToReconnect returns the connections that must reconnect because they are not on the target server, and
// marks them as disconnected. The caller must hold g.mu.
func (g *connGroup) selectConnsToReconnect() []*nats.Conn {
	var targetServerID string
	for _, m := range g.members {
		if m.connected && m.lastHost == g.targetHost {
			targetServerID = m.serverID
			break
		}
	}
	var connsToReconnect []*nats.Conn
	anyDisconnected := false
	for _, m := range g.members {
		if m.connected && m.serverID != targetServerID {
			connsToReconnect = append(connsToReconnect, m.nc)
			// Mark the connection as down now, so that another call of selectConnsToReconnect does not force a second
			// reconnect.
			m.connected = false
		}
		anyDisconnected = anyDisconnected || !m.connected
	}
	switch {
	case len(connsToReconnect) == 0 && !anyDisconnected:
		g.forcedReconnectCount = 0
	case len(connsToReconnect) > 0:
		if g.forcedReconnectCount++; g.forcedReconnectCount > maxForcedReconnects {
			if g.forcedReconnectCount == maxForcedReconnects+1 {
				g.log.Warn("NATS connections reached different servers behind one address; a new wildcard subscription may miss its first messages",
					"address", g.targetHost)
			}
			for _, m := range g.members {
				m.connected = m.connected || slices.Contains(connsToReconnect, m.nc)
			}
			return nil
		}
	}
	return connsToReconnect
}

// recordFailure stores the error of a failed connection attempt, and logs it if it differs from the previous error.
func (g *connGroup) recordFailure(r Role, err error) {
	g.mu.Lock()
	m := g.members[r]
	isNewError := m.lastErr == nil || m.lastErr.Error() != err.Error()
	m.lastErr = err
	g.mu.Unlock()
	if isNewError {
		g.log.Warn("failed to connect to NATS", "role", r.String(), "err", err)
	}
}

// lastError returns the reason why NATS is unreachable, or nil if no reason is known.
func (g *connGroup) lastError() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, m := range g.members {
		if m.lastErr != nil {
			return m.lastErr
		}
	}
	return nil
}
