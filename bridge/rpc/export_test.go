package rpc

import (
	"time"

	"github.com/nats-io/nats.go"
)

// PendingRequestCount returns the number of pending requests.
func (n *Node) PendingRequestCount() int {
	n.requests.mu.Lock()
	defer n.requests.mu.Unlock()
	return len(n.requests.pendingByToken)
}

// EncryptedReplyAddress returns the encrypted reply address for a native reply subject, as if the address had been
// issued at the given time.
func (n *Node) EncryptedReplyAddress(subject string, issuedAt time.Time) string {
	return replyDestinationPrefix + n.replyAddresses.nodeID + "." + n.replyAddresses.encryptSubject(subject, issuedAt)
}

// InboxPrefix returns the prefix of the reply subjects of requests.
func (n *Node) InboxPrefix() string { return n.requests.inboxPrefix }

// IsPubAck reports whether a reply to a message on subject would be dropped as a PubAck.
func (n *Node) IsPubAck(subject, replyBody string) bool {
	ack, ok := parsePubAck(&nats.Msg{Data: []byte(replyBody)})
	return ok && n.isRealPubAck(&pubAckCandidate{ack: ack, subject: subject})
}
