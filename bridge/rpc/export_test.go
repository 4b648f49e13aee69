package rpc

import (
	"time"

	"github.com/nats-io/nats.go"
)

// OpenRequests returns the number of pending requests.
func (n *Node) OpenRequests() int {
	n.requests.mu.Lock()
	defer n.requests.mu.Unlock()
	return len(n.requests.pending)
}

// SealedAt returns the reply address for a native reply subject, as if it had been issued at the given time.
func (n *Node) SealedAt(subject string, issuedAt time.Time) string {
	return addressPrefix + n.addresses.node + "." + n.addresses.seal(subject, issuedAt)
}

// Inbox returns the prefix of the reply subjects of requests.
func (n *Node) Inbox() string { return n.requests.prefix }

// IsPubAck reports whether a reply to a message on subject would be dropped as a PubAck.
func (n *Node) IsPubAck(subject, reply string) bool {
	ack, ok := parsePubAck(&nats.Msg{Data: []byte(reply)})
	return ok && n.isAck(&ackCandidate{ack: ack, subject: subject})
}
