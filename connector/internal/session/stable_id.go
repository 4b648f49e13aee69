package session

import (
	"hash/maphash"
	"slices"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// With headers.jms, the message-id stays the same for the life of a message, and only the ack header names a delivery.
// This file finds the delivery for an ACK or NACK that has the message-id.

// idHashSeed is the seed of the hashes in ackWindow.idHashes.
var idHashSeed = maphash.MakeSeed()

// deliveryRef names a delivery on this connection.
type deliveryRef struct {
	sub    *subscription
	msgNum uint64 // the number of the message within its subscription
}

// stableIDIndex holds the message-ids of the pendingAcks of a connection's consumers, so the limits on unacked messages
// bound it. The zero value is empty. The connection's mutex guards it.
type stableIDIndex struct {
	deliveriesByID map[string][]deliveryRef // in the order of delivery
	idByDelivery   map[deliveryRef]string
	// released holds the releasedKey of the messages that a subscription has given up, at an ack timeout or at its end.
	// It tells a late ACK from one that names the wrong subscription, and is cleared at maxReleasedIDs entries.
	released map[uint64]bool
}

const maxReleasedIDs = 16 << 10

func releasedKey(subscriptionID string, idHash uint64) uint64 {
	return maphash.String(idHashSeed, subscriptionID) ^ idHash
}

func (x *stableIDIndex) markReleased(s *subscription, idHash uint64) {
	if x.released == nil || len(x.released) >= maxReleasedIDs {
		x.released = make(map[uint64]bool)
	}
	x.released[releasedKey(s.clientAssignedID(), idHash)] = true
}

// markRequeued records that a consumer is about to requeue a delivery.
func (x *stableIDIndex) markRequeued(ref deliveryRef) {
	if id, ok := x.idByDelivery[ref]; ok {
		x.markReleased(ref.sub, maphash.String(idHashSeed, id))
	}
}

// markClosed records that s gives up all of its messages.
func (x *stableIDIndex) markClosed(s *subscription) {
	for _, idHash := range s.ackWindow.idHashes {
		x.markReleased(s, idHash)
	}
	if s.consumer != nil {
		for n := range s.consumer.pendingAcks {
			x.markRequeued(deliveryRef{s, n})
		}
	}
}

func (x *stableIDIndex) add(ref deliveryRef, id string) {
	if x.idByDelivery == nil {
		x.deliveriesByID, x.idByDelivery = make(map[string][]deliveryRef), make(map[deliveryRef]string)
	}
	x.deliveriesByID[id], x.idByDelivery[ref] = append(x.deliveriesByID[id], ref), id
}

func (x *stableIDIndex) remove(ref deliveryRef) {
	id, ok := x.idByDelivery[ref]
	if !ok {
		return
	}
	delete(x.idByDelivery, ref)
	if refs := x.deliveriesByID[id]; len(refs) > 1 {
		x.deliveriesByID[id] = slices.DeleteFunc(refs, func(other deliveryRef) bool { return other == ref })
	} else {
		delete(x.deliveriesByID, id)
	}
}

// hasStableIDs reports whether the message-id is part of the encoded messages that the subscription receives. A request
// is delivered only once, so a responder keeps the IDs of its deliveries.
func (s *subscription) hasStableIDs() bool {
	return s.conn.env.IsJMS && s.nats == nil && s.route.Pattern != router.Commands && s.route.Pattern != router.Queries
}

// addToAckWindow records the next message of a subscription that is not a consumer as unacked. The caller holds
// conn.mu.
func (s *subscription) addToAckWindow(headersAndBody []byte) {
	s.ackWindow.add(s.lastMsgNum + 1)
	if s.hasStableIDs() {
		s.ackWindow.setIDHash(s.lastMsgNum+1, maphash.Bytes(idHashSeed, message.StableIDOf(headersAndBody)))
	}
}

// resolveStableID returns the delivery of the message with the given ID. subscriptionID is the frame's subscription
// header, and may be empty. The result has no subscription if the frame may be late, for example because the client
// received the message on an earlier connection.
func (c *Conn) resolveStableID(command frame.Command, id, subscriptionID string) (deliveryRef, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ref, isExact := c.findCopy(id, subscriptionID)
	if isExact {
		return ref, nil
	}
	if c.stableIDs.released[releasedKey(subscriptionID, maphash.String(idHashSeed, id))] {
		return deliveryRef{}, nil
	}
	if !message.IsGeneratedID(id) {
		return deliveryRef{}, newUnknownMessageError(command, id)
	}
	if ref.sub != nil || subscriptionID == "" {
		return ref, nil
	}
	// Settling the other subscription's copy could lose a message that the client has not processed.
	if other, isExact := c.findCopy(id, ""); isExact && other.sub.isUnacked(other.msgNum) {
		return deliveryRef{}, clienterr.Newf("cannot %s message %s because it belongs to subscription %s, not %s",
			command, id, clienterr.Sanitize(other.sub.clientAssignedID()), clienterr.Sanitize(subscriptionID))
	}
	return deliveryRef{}, nil
}

// findCopy returns the delivery that an ACK for the given message and subscription settles, if there is one. isExact
// is true if that delivery is known to have the ID. The caller holds c.mu.
//
// A connection can hold several copies of a message. Each ACK then settles another one. The copies that are not in a
// queue or a durable subscription come first, because a mistaken ACK for those loses nothing.
func (c *Conn) findCopy(id, subscriptionID string) (_ deliveryRef, isExact bool) {
	isNamed := func(s *subscription) bool {
		ownID := s.clientAssignedID()
		return !s.closed && (subscriptionID == "" || ownID == "" || ownID == subscriptionID)
	}
	var copies []deliveryRef
	var untracked deliveryRef
	for s := range c.subs.allOrNamed(subscriptionID) {
		if len(s.ackWindow.idHashes) == 0 || !isNamed(s) {
			continue
		}
		for _, n := range s.ackWindow.findIDHash(maphash.String(idHashSeed, id), s.lastMsgNum) {
			copies = append(copies, deliveryRef{s, n})
		}
		if s.ackWindow.untrackedCount > 0 {
			untracked = deliveryRef{s, s.lastMsgNum - maxTrackedMessages}
		}
	}
	for _, ref := range c.stableIDs.deliveriesByID[id] {
		if isNamed(ref.sub) {
			copies = append(copies, ref)
		}
	}
	if len(copies) == 0 {
		// The ID may be too old for an ackWindow. The ACK must still make room under that prefetch.
		return untracked, false
	}
	for _, ref := range copies[:len(copies)-1] {
		if ref.sub.isUnacked(ref.msgNum) && !c.isAckedInTransaction(ref) {
			return ref, true
		}
	}
	return copies[len(copies)-1], true
}

// isAckedInTransaction reports whether an open transaction has an ACK or NACK for a delivery.
func (c *Conn) isAckedInTransaction(ref deliveryRef) bool {
	for t := range c.transactions.all() {
		if slices.ContainsFunc(t.operations, func(op txOperation) bool { return op.ack.sub == ref.sub && op.ack.coversMessage(ref.msgNum) }) {
			return true
		}
	}
	return false
}
