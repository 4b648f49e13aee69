package connector

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// Connection is an open session as Connections returns it. It holds no secret.
type Connection struct {
	// ID names the connection; no other one, on any node, has it.
	ID string
	// Session is what CONNECTED showed the client.
	Session string
	// Login is the client's identity, or in auth.mode none the login header of CONNECT, which the client made up.
	Login string
	// Remote is the client's address.
	Remote string
	// Version is the STOMP version: "1.0", "1.1" or "1.2".
	Version string
	// Transport is "tcp", "tls", "ws", "wss" or "sockjs", and "local" for Server.Subscribe.
	Transport string
	// ConnectedAt is when CONNECTED was sent.
	ConnectedAt time.Time
	// Subscriptions are in the order in which they were made.
	Subscriptions []ConnectionSubscription
	// Pending is the octets that wait to be written.
	Pending int
	// PendingReceipts is the frames that wait for their effect on NATS.
	PendingReceipts int
	// Unacked is the messages that the client holds.
	Unacked int
	// FramesIn, FramesOut, OctetsIn and OctetsOut count since the connection was accepted, without TLS and WebSocket framing.
	FramesIn, FramesOut, BytesIn, BytesOut uint64
}

// ConnectionSubscription is one subscription of a Connection.
type ConnectionSubscription struct {
	// ID is the client's id, empty where a 1.0 client gave none.
	ID string
	// Destination is what the client subscribed with.
	Destination string
	// Pattern is "events", "events_store", "queues", "commands", "queries", "user", or "reply", "temp_queue" or "temp_topic".
	Pattern string
	// Channel is the destination's channel in dot form.
	Channel string
	// Ack is "auto", "client" or "client-individual".
	Ack string
	// Browser says that it shows a queue and takes nothing.
	Browser bool
	// Unacked is the messages that the client holds.
	Unacked int
	// Dropped is the messages that limits.slow_consumer dropped.
	Dropped uint64
}

// Connections returns the sessions that have had CONNECTED and are open, the oldest first. Those of this node only.
func (s *Server) Connections() []Connection {
	s.mu.Lock()
	conns := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		conns = append(conns, c)
	}
	s.mu.Unlock()
	list := make([]Connection, 0, len(conns))
	for _, c := range conns {
		if shown, ok := c.show(); ok {
			list = append(list, shown)
		}
	}
	slices.SortFunc(list, func(a, b Connection) int {
		return cmp.Or(a.ConnectedAt.Compare(b.ConnectedAt), strings.Compare(a.ID, b.ID))
	})
	return list
}

// identity is what a connection is shown as. It is empty until CONNECTED.
type identity struct {
	session, login string
	connectedAt    time.Time
}

// show describes a session; false before CONNECTED, and when it has ended.
func (c *conn) show() (Connection, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shown.connectedAt.IsZero() || c.left {
		return Connection{}, false
	}
	list := make([]*subscription, 0, len(c.subs))
	for _, s := range c.subs {
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b *subscription) int { return cmp.Compare(a.index, b.index) })
	subs := make([]ConnectionSubscription, len(list))
	for i, s := range list {
		subs[i] = s.describe()
	}
	return Connection{
		ID: c.id, Session: c.shown.session, Login: c.shown.login, Remote: c.net.RemoteAddr().String(),
		Version: c.version.String(), Transport: c.via.String(), ConnectedAt: c.shown.connectedAt,
		Subscriptions: subs,
		Pending:       c.out.Pending(), PendingReceipts: c.receipts.open(), Unacked: c.unacked,
		FramesIn: traffic.Total(c.traffic.Received[:]), FramesOut: traffic.Total(c.traffic.Sent[:]),
		BytesIn: c.traffic.BytesIn.Load(), BytesOut: c.traffic.BytesOut.Load(),
	}, true
}

// describe is the subscription as programs and operators see it. conn.mu is held.
func (s *subscription) describe() ConnectionSubscription {
	return ConnectionSubscription{
		ID: s.shownID(), Destination: s.asked, Pattern: s.route.Pattern.String(), Channel: s.route.Channel,
		Ack: s.mode.String(), Browser: s.route.Pattern == router.Queues && !s.explicit, Unacked: s.unacked, Dropped: s.dropped,
	}
}

// show is describe for who does not hold conn.mu.
func (s *subscription) show() ConnectionSubscription {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.describe()
}

// shownID is the client's id, empty where a 1.0 client gave none.
func (s *subscription) shownID() string {
	if strings.HasPrefix(s.key, "\x00") {
		return ""
	}
	return s.key
}

// enroll makes a subscription known, to the host program too, before its RECEIPT can leave: whoever has that finds it in Connections. Only the reader
// changes c.subs, and reads it freely; it takes the lock to change it, so that others may read with it.
func (c *conn) enroll(s *subscription) {
	c.mu.Lock()
	c.subs[s.key] = s
	c.mu.Unlock()
	c.byIndex[s.index] = s
	s.subscribed()
}

// withdraw undoes enroll.
func (c *conn) withdraw(s *subscription) {
	c.mu.Lock()
	delete(c.subs, s.key)
	c.mu.Unlock()
	delete(c.byIndex, s.index)
	s.uncount()
}
