package rpc

import (
	"time"

	"github.com/nats-io/nats.go"
)

// OpenRequests is how many requests wait.
func (n *Node) OpenRequests() int {
	n.requests.mu.Lock()
	defer n.requests.mu.Unlock()
	return len(n.requests.pending)
}

// SealedAt is the address that stands for a native reply subject since then.
func (n *Node) SealedAt(subject string, then time.Time) string {
	return addressPath + n.addresses.node + "." + n.addresses.seal(subject, then)
}

// Inbox is where replies to requests go, up to the token.
func (n *Node) Inbox() string { return n.requests.prefix }

// IsPubAck reports whether a reply to a message on subject would be dropped as a PubAck.
func (n *Node) IsPubAck(subject, reply string) bool {
	ack, ok := looksLikeAck(&nats.Msg{Data: []byte(reply)})
	return ok && n.isAck(&doubtful{ack: ack, subject: subject})
}
