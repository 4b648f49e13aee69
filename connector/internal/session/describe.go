package session

import (
	"cmp"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/traffic"
	"github.com/natstomp/natstomp/router"
)

// identity is what a connection is shown as. It is empty until CONNECTED.
type identity struct {
	session, login string
	connectedAt    time.Time
}

// Describe describes a session; false before CONNECTED, and when it has ended.
func (c *Conn) Describe() (admin.Connection, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.shown.connectedAt.IsZero() || c.left {
		return admin.Connection{}, false
	}
	list := make([]*subscription, 0, len(c.subs))
	for _, s := range c.subs {
		list = append(list, s)
	}
	slices.SortFunc(list, func(a, b *subscription) int { return cmp.Compare(a.index, b.index) })
	subs := make([]admin.Subscription, len(list))
	for i, s := range list {
		subs[i] = s.describe()
	}
	return admin.Connection{
		ID: c.id, ClientID: c.shown.session, Username: c.shown.login, RemoteAddr: c.net.RemoteAddr().String(),
		Version: c.version.String(), Transport: c.via.String(), ConnectedAt: c.shown.connectedAt,
		Subscriptions: subs,
		PendingBytes:  c.out.Pending(), PendingReceipts: c.receipts.Len(), Unacked: c.unacked,
		FramesIn: traffic.Total(c.traffic.Received[:]), FramesOut: traffic.Total(c.traffic.Sent[:]),
		BytesIn: c.traffic.BytesIn.Load(), BytesOut: c.traffic.BytesOut.Load(),
	}, true
}

// describe is the subscription as programs and operators see it. conn.mu is held.
func (s *subscription) describe() admin.Subscription {
	return admin.Subscription{
		ID: s.shownID(), Filter: s.asked, Pattern: s.route.Pattern.String(), Channel: s.route.Channel,
		Ack: s.mode.String(), Browser: s.route.Pattern == router.Queues && !s.explicit, Unacked: s.unacked, Dropped: s.dropped,
	}
}

// show is describe for who does not hold conn.mu.
func (s *subscription) show() admin.Subscription {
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
func (c *Conn) enroll(s *subscription) {
	c.mu.Lock()
	c.subs[s.key] = s
	c.mu.Unlock()
	c.byIndex[s.index] = s
	s.subscribed()
}

// withdraw undoes enroll.
func (c *Conn) withdraw(s *subscription) {
	c.mu.Lock()
	delete(c.subs, s.key)
	c.mu.Unlock()
	delete(c.byIndex, s.index)
	s.uncount()
}

// ID returns the id of the connection, which is unique across all nodes.
func (c *Conn) ID() string { return c.id }

// Handle returns the value that Env.NewHandle created for this connection.
func (c *Conn) Handle() any { return c.public }

// RemoteAddr returns the address of the client.
func (c *Conn) RemoteAddr() net.Addr { return c.net.RemoteAddr() }

// Version returns the negotiated STOMP version. It is valid once the login has been accepted.
func (c *Conn) Version() frame.Version { return c.version }

// Transport returns the transport of the connection.
func (c *Conn) Transport() traffic.Transport { return c.via }

// IsClosing reports whether the connection has failed or is being closed.
func (c *Conn) IsClosing() bool { return c.failed.Load() }

// User returns the identity of the client. Roles is a copy; Metadata is the connection's own map.
func (c *Conn) User() User {
	c.mu.Lock()
	defer c.mu.Unlock()
	return User{Name: c.who.Name, Roles: slices.Clone(c.who.Roles), Expires: c.who.Expires, Metadata: c.metadata}
}

// Traffic returns the connection's counters of frames and bytes.
func (c *Conn) Traffic() *traffic.Counters { return &c.traffic }

// Age returns the time since the socket was accepted.
func (c *Conn) Age() time.Duration { return time.Since(c.began) }
