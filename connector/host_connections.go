package connector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// Connection is a snapshot of an open session, as returned by [Server.Connections]. It contains no secrets.
type Connection struct {
	// ID identifies the connection. It is unique across all nodes.
	ID string
	// Session is the value of the session header in the CONNECTED frame.
	Session string
	// Login is the name of the authenticated user. If auth.mode is none, it is the unverified login header of the
	// CONNECT frame.
	Login string
	// Host is the name of the virtual host, or "" for the default host.
	Host string
	// Remote is the client's network address.
	Remote string
	// Version is the STOMP version: "1.0", "1.1" or "1.2". It is "nats" for a client of listeners.nats.
	Version string
	// Transport is "tcp", "tls", "ws", "wss" or "sockjs", or "local" for a session opened by [Server.Subscribe].
	Transport string
	// ConnectedAt is the time at which the CONNECTED frame was sent.
	ConnectedAt time.Time
	// Subscriptions lists the connection's subscriptions, oldest first.
	Subscriptions []ConnectionSubscription
	// Pending is the number of bytes waiting to be written to the client.
	Pending int
	// PendingReceipts is the number of frames that are waiting for NATS to confirm their effect.
	PendingReceipts int
	// Unacked is the number of messages that the client has received but not yet acknowledged.
	Unacked int
	// FramesIn, FramesOut, BytesIn and BytesOut count the traffic since the connection was accepted. The byte counts
	// exclude TLS and WebSocket framing.
	FramesIn, FramesOut, BytesIn, BytesOut uint64
}

// ConnectionSubscription is a snapshot of one subscription of a client.
type ConnectionSubscription struct {
	// ID is the id header of the SUBSCRIBE frame. It is empty if a STOMP 1.0 client omitted the header.
	ID string
	// Destination is the destination as the client wrote it.
	Destination string
	// Pattern is the kind of destination: "events" (a topic), "events_store" (a stored topic), "queues", "commands",
	// "queries", "user", "reply", "temp_queue" or "temp_topic".
	Pattern string
	// Channel is the destination's name without its prefix, with dots as separators: "a.b" for /topic/a/b, and
	// "@shop.a.b" in the virtual host shop.
	Channel string
	// Ack is the acknowledgement mode: "auto", "client" or "client-individual".
	Ack string
	// Browser is true for a queue browser, which reads messages without removing them from the queue.
	Browser bool
	// Unacked is the number of messages that the client has received but not yet acknowledged.
	Unacked int
	// Dropped is the number of messages dropped because the client read too slowly (see limits.slow_consumer).
	Dropped uint64
}

// Connections returns the sessions on this node that have received CONNECTED and are still open, oldest first.
func (s *Server) Connections() []Connection {
	openConns := s.sessions.Connections()
	list := make([]Connection, len(openConns))
	for i, c := range openConns {
		subs := make([]ConnectionSubscription, len(c.Subscriptions))
		for j, sub := range c.Subscriptions {
			subs[j] = newConnectionSubscription(sub)
		}
		list[i] = Connection{
			ID: c.ID, Session: c.ClientID, Login: c.Username, Host: c.Host, Remote: c.RemoteAddr,
			Version: c.Version, Transport: c.Transport, ConnectedAt: c.ConnectedAt, Subscriptions: subs,
			Pending: c.PendingBytes, PendingReceipts: c.PendingReceipts, Unacked: c.Unacked,
			FramesIn: c.FramesIn, FramesOut: c.FramesOut, BytesIn: c.BytesIn, BytesOut: c.BytesOut,
		}
	}
	return list
}

func newConnectionSubscription(s adminapi.Subscription) ConnectionSubscription {
	return ConnectionSubscription{
		ID: s.ID, Destination: s.Destination, Pattern: s.Pattern, Channel: s.Channel,
		Ack: s.Ack, Browser: s.IsQueueBrowser, Unacked: s.Unacked, Dropped: s.DroppedMessages,
	}
}

// NoResponseError reports that some nodes did not respond to a request, so the result may be incomplete.
type NoResponseError struct {
	// Nodes lists the names of the nodes that did not respond.
	Nodes []string
}

// Error returns a message that lists the nodes.
func (e *NoResponseError) Error() string {
	return fmt.Sprintf("no response from nodes %v", e.Nodes)
}

// Disconnect closes the session with the given Session.ID or Connection.ID, on whichever node it is. The client
// receives its pending frames, followed by an ERROR frame with the given text unless text is empty. The client has 1 s
// to read these frames, and its unacked messages are requeued. Disconnect does not wait for the session to end.
//
// Disconnect returns false if it finds no such session. In that case the error is a *NoResponseError if a node that
// might have the session did not respond within 2 s.
func (s *Server) Disconnect(ctx context.Context, id, text string) (bool, error) {
	found, unresponsiveNodes, err := s.adminService.Kick(ctx, id, text)
	if found {
		return true, err
	}
	return false, errorForUnresponsiveNodes(err, unresponsiveNodes)
}

// DisconnectUser closes all sessions of a user on all nodes, as [Server.Disconnect] does, and returns their number.
//
// To log a user out, first revoke the credentials and then call DisconnectUser. Logins of the user that are in progress
// fail too, so do not call it from the user's Login hook. It does not prevent new connections. If the user asked for
// the logout with a SEND or a request, the ERROR frame takes the place of the RECEIPT or the reply.
//
// If nodes do not respond within 2 s or by the deadline of ctx, the error is a [*NoResponseError]. After any error,
// sessions may remain, so repeat the call. Canceling ctx has no effect. A node that has lost its connection to NATS
// counts as crashed (see [Server.Presence]); set User.Expires to limit the life of its sessions.
func (s *Server) DisconnectUser(ctx context.Context, user, text string) (int, error) {
	if !s.isRunning() {
		return 0, ErrStopped
	}
	if user == "" {
		return 0, errors.New("the user name is empty")
	}
	count, unresponsiveNodes, err := s.adminService.KickUser(ctx, user, text)
	return count, errorForUnresponsiveNodes(err, unresponsiveNodes)
}

// Presence returns the sorted names of the connected users, keyed by node name, including this node. Outside a cluster,
// a node's name is its host name with a random suffix. Users without a name are left out. If nodes do not respond
// within 2 s or by the deadline of ctx, Presence returns the users of the other nodes together with a
// [*NoResponseError]. It neither waits for nor reports nodes that have stopped or crashed. While a client subscribes to
// /topic/>, however, a crashed node counts as unresponsive for up to 40 s.
func (s *Server) Presence(ctx context.Context) (map[string][]string, error) {
	if !s.isRunning() {
		return nil, ErrStopped
	}
	usersByNode, unresponsiveNodes, err := s.adminService.Presence(ctx)
	return usersByNode, errorForUnresponsiveNodes(err, unresponsiveNodes)
}

// errorForUnresponsiveNodes returns err if it is not nil. Otherwise it returns a *NoResponseError if any node is
// unresponsive.
func errorForUnresponsiveNodes(err error, unresponsiveNodes []string) error {
	if err == nil && len(unresponsiveNodes) > 0 {
		return &NoResponseError{Nodes: unresponsiveNodes}
	}
	return err
}
