package session

import (
	"net"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// Describe returns a snapshot of the connection for the admin API. It returns false before the login and after the
// connection has closed.
func (c *Conn) Describe() (adminapi.Connection, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.identity.isLoggedIn() || c.unregistered {
		return adminapi.Connection{}, false
	}
	sortedSubs := c.subs.sorted()
	subs := make([]adminapi.Subscription, len(sortedSubs))
	for i, s := range sortedSubs {
		subs[i] = s.describeLocked()
		if s.consumer == nil {
			continue
		}
		if pull, ok := s.consumer.pull.(*stream.Subscription); ok {
			subs[i].DurableID = pull.DurableID
		}
		subs[i].IsStalled = s.consumer.isStalled()
	}
	return adminapi.Connection{
		ID: c.id, ClientID: c.identity.sessionID, Username: c.identity.shownLogin, RemoteAddr: c.netConn.RemoteAddr().String(),
		Version: c.Version(), Transport: c.transport.String(), ConnectedAt: c.identity.connectedAt,
		Host: c.identity.host.Name(), ConnectClientID: c.shownClientID(), Subscriptions: subs,
		PendingBytes: c.outbox.bufferedBytes(), OverflowBytes: c.outbox.overflowBytes,
		PendingReceipts: c.receipts.len(), Unacked: c.credit.unackedCount,
		FramesIn: trafficTotal(c.traffic.framesReceived[:]), FramesOut: trafficTotal(c.traffic.framesSent[:]),
		BytesIn: c.traffic.bytesIn.Load(), BytesOut: c.traffic.bytesOut.Load(),
	}, true
}

// describeLocked returns a snapshot of the subscription for hooks and the admin API. The caller holds conn.mu.
func (s *subscription) describeLocked() adminapi.Subscription {
	d := adminapi.Subscription{
		ID: s.clientAssignedID(), Destination: s.rawDestination, Pattern: s.route.Pattern.String(), Channel: s.route.Channel,
		Ack: s.mode.String(), IsSessionQueue: s.route.IsSessionQueue, Subject: s.route.Subject, DeliveredCount: s.lastMsgNum,
		ConsumerOptions: adminapi.ConsumerOptions{Selector: adminapi.ShortenSelector(s.selector.String())},
	}
	if e := s.listEntry(); e != nil {
		d.DeliveredCount = e.deliveredCount
	}
	switch {
	case s.live != nil:
		d.DroppedMessages, d.OverflowBytes = s.live.droppedCount, s.live.overflowBytes
	case s.consumer != nil:
		d.Unacked, d.Priority, d.IsExclusive = s.consumer.unackedCount, s.consumer.priority, s.consumer.isExclusive
	default:
		d.IsQueueBrowser = s.route.Pattern == router.Queues
	}
	return d
}

// snapshot is like describeLocked, but locks conn.mu itself.
func (s *subscription) snapshot() adminapi.Subscription {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	return s.describeLocked()
}

// clientAssignedID returns the id that the client gave the subscription. It is empty if the client gave none.
func (s *subscription) clientAssignedID() string {
	id, _, _ := strings.Cut(s.key, "\x00")
	return id
}

// ID returns the id of the connection, which is unique across all nodes.
func (c *Conn) ID() string { return c.id }

// PublicSession returns the *connector.Session through which the host application's hooks see this connection. The
// result has type any because this package cannot import package connector.
func (c *Conn) PublicSession() any { return c.publicSession }

// RemoteAddr returns the address of the client.
func (c *Conn) RemoteAddr() net.Addr { return c.netConn.RemoteAddr() }

// Version returns the negotiated STOMP version or NATSVersionLabel. It is valid once the login has been accepted.
func (c *Conn) Version() string {
	if c.nats != nil {
		return NATSVersionLabel
	}
	return c.version.String()
}

// shownClientID returns the client-id of a STOMP client, or the name of a NATS client.
func (c *Conn) shownClientID() string {
	if c.nats != nil {
		return c.nats.options.Name
	}
	return clienterr.Printable(c.identity.clientID)
}

// Transport returns the transport of the connection.
func (c *Conn) Transport() Transport { return c.transport }

// IsClosing reports whether the connection has failed or is being closed.
func (c *Conn) IsClosing() bool { return c.closing.Load() }

// User returns the identity of the client. The Roles slice is a copy, but the Metadata map is shared.
func (c *Conn) User() User {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity.user()
}

// Traffic returns the connection's counters of frames and bytes.
func (c *Conn) Traffic() *TrafficCounters { return &c.traffic }

// Age returns the time since the socket was accepted.
func (c *Conn) Age() time.Duration { return time.Since(c.acceptedAt) }
