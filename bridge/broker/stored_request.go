package broker

import (
	"strings"

	"github.com/nats-io/nats.go"
)

// ReplyAddressPrefix is the subject prefix of the reply addresses of STOMP clients.
const ReplyAddressPrefix = "_natstomp.reply."

// StoreRequestAsync is like StoreAsync, for a message to which native subscribers may respond. done receives the PubAck
// of the named stream. All other responses are forwarded to m.Reply, which must start with ReplyAddressPrefix.
//
// m.Reply becomes the end of the published reply subject. Any number of responses can therefore arrive at any time,
// and the request needs no memory after its PubAck.
func (c *Conn) StoreRequestAsync(stream string, m *nats.Msg, done func(*nats.Msg, error)) {
	inbox := c.requests.add(requestSlot{stream: stream, hasOtherResponders: true, done: done})
	request := *m
	request.Reply = inbox + "." + m.Reply
	if err := c.PublishMsg(&request); err != nil {
		c.requests.completeRequest(inbox, nil, err)
	}
}

// forwardReply forwards m if it is a subscriber's response to StoreRequestAsync, and reports whether it is one. It
// removes the reply address from m.Subject.
func (c *Conn) forwardReply(m *nats.Msg) bool {
	inbox, address, hasAddress := strings.Cut(m.Subject, "."+ReplyAddressPrefix)
	if !hasAddress {
		return false
	}
	m.Subject = inbox
	if c.isResponse(m) && c.requests.isAwaited(m) {
		return false
	}
	// The inbox has no buffer limit, so drop replies that arrive faster than they can be forwarded.
	if _, pendingBytes, err := m.Sub.Pending(); err == nil && pendingBytes <= MaxPendingBytes {
		// Like any other reply, this one is lost if the connection is down.
		_ = c.PublishMsg(&nats.Msg{Subject: ReplyAddressPrefix + address, Reply: m.Reply, Header: m.Header, Data: m.Data})
	}
	return true
}

// isAwaited reports whether response may complete a pending request.
func (r *requestTable) isAwaited(response *nats.Msg) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	slotIndex, _ := r.findSlot(response.Subject, response)
	return slotIndex >= 0
}
