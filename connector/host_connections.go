package connector

import (
	"context"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/connector/internal/admin"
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

// Connections returns the sessions on this node that have received CONNECTED and are still open, oldest first.
func (s *Server) Connections() []Connection {
	open := s.sessions.Connections()
	list := make([]Connection, len(open))
	for i, c := range open {
		subs := make([]ConnectionSubscription, len(c.Subscriptions))
		for j, sub := range c.Subscriptions {
			subs[j] = newConnectionSubscription(sub)
		}
		list[i] = Connection{
			ID: c.ID, Session: c.ClientID, Login: c.Username, Remote: c.RemoteAddr,
			Version: c.Version, Transport: c.Transport, ConnectedAt: c.ConnectedAt, Subscriptions: subs,
			Pending: c.PendingBytes, PendingReceipts: c.PendingReceipts, Unacked: c.Unacked,
			FramesIn: c.FramesIn, FramesOut: c.FramesOut, BytesIn: c.BytesIn, BytesOut: c.BytesOut,
		}
	}
	return list
}

func newConnectionSubscription(s admin.Subscription) ConnectionSubscription {
	return ConnectionSubscription{
		ID: s.ID, Destination: s.Filter, Pattern: s.Pattern, Channel: s.Channel,
		Ack: s.Ack, Browser: s.Browser, Unacked: s.Unacked, Dropped: s.Dropped,
	}
}

// NoResponseError says that some nodes did not answer. What they have is not known.
type NoResponseError struct {
	// Nodes are their names.
	Nodes []string
}

// Error returns the names.
func (e *NoResponseError) Error() string {
	return fmt.Sprintf("these nodes do not answer: %v", e.Nodes)
}

// Disconnect closes the session with the given Session.ID or Connection.ID, on whichever node it is. The client receives
// its pending frames and then an ERROR with text, or no ERROR if text is empty, and has 1 s to read them. Its unacked
// messages are requeued. Disconnect does not wait for the session to end.
//
// It returns false if there is no such session. The error is then a *NoResponseError if a node that might have the
// session did not respond within 2 s.
func (s *Server) Disconnect(ctx context.Context, id, text string) (bool, error) {
	found, silent, err := s.operator.Kick(ctx, id, text)
	if err == nil && !found && len(silent) > 0 {
		err = &NoResponseError{Nodes: silent}
	}
	return found, err
}

// Presence returns the sorted names of the connected users, keyed by node name, including this node. Users without a
// name are left out, and so are nodes that do not respond within 2 s or before ctx is done. Presence does not wait for
// nodes that have stopped or crashed.
func (s *Server) Presence(ctx context.Context) (map[string][]string, error) {
	if !s.running() {
		return nil, ErrStopped
	}
	return s.operator.Presence(ctx)
}
