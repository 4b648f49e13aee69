package rpc

import (
	"time"

	"github.com/nats-io/nats.go"
)

// OpenRequests returns the number of pending requests.
func (n *Node) OpenRequests() int {
	n.requests.mu.Lock()
	defer n.requests.mu.Unlock()
	return len(n.requests.pendingByToken)
}

// SealedAddressAt returns the encrypted reply address for a native reply subject, as if the address had been issued at
// the given time.
func (n *Node) SealedAddressAt(subject string, issuedAt time.Time) string {
	return addressPrefix + n.addresses.nodeID + "." + n.addresses.encryptSubject(subject, issuedAt)
}

// Inbox returns the prefix of the reply subjects of requests.
func (n *Node) Inbox() string { return n.requests.inboxPrefix }

// IsPubAck reports whether a reply to a message on subject would be dropped as a PubAck.
func (n *Node) IsPubAck(subject, reply string) bool {
	ack, ok := parsePubAck(&nats.Msg{Data: []byte(reply)})
	return ok && n.isRealPubAck(&pubAckCandidate{ack: ack, subject: subject})
}
