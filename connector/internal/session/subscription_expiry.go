package session

import (
	"net"

	"github.com/natstomp/natstomp/bridge/message"
)

// This file keeps expired topic messages from a subscriber that is behind. The caller of each method holds conn.mu.

// expiringFrame is a MESSAGE that waits in the outbox behind at least a burst of other frames.
type expiringFrame struct {
	deliveryRef
	start, end      uint64 // as values of outbox.bytesAppended
	expiresAtMillis int64
}

// dropIfExpired reports whether a message that has had to wait is expired, and counts it if so.
func (c *Conn) dropIfExpired(expiresAtMillis int64) bool {
	if !message.HasExpired(expiresAtMillis) {
		return false
	}
	c.env.Stats.ExpiredMessages.Add(1)
	return true
}

// trackExpiry is called after the subscription's newest message was added to the outbox at the offset start.
func (s *liveSubscription) trackExpiry(start uint64, expiresAtMillis int64) {
	if o := &s.conn.outbox; expiresAtMillis > 0 && start-o.bytesWritten >= maxBurstBytes && o.bytesAppended > start {
		ref := deliveryRef{&s.subscription, s.lastMsgNum}
		o.expiring = append(o.expiring, expiringFrame{ref, start, o.bytesAppended, expiresAtMillis})
	}
}

// cutExpiredFrames removes the expired messages from the buffers of b, which the writer has just taken.
func (c *Conn) cutExpiredFrames(b *burst) {
	o := &c.outbox
	var kept net.Buffers
	rest, restOffset := b.buffers, o.bytesWritten
	for len(o.expiring) > 0 && o.expiring[0].end <= o.bytesPassedToWriter {
		f := o.expiring[0]
		o.expiring = o.expiring[1:]
		if !c.dropIfExpired(f.expiresAtMillis) {
			continue
		}
		kept, rest = moveBytes(kept, rest, int(f.start-restOffset))
		_, rest = moveBytes(nil, rest, int(f.end-f.start))
		restOffset = f.end
		// Make room under the prefetch. This fails only if the message needs no ack.
		_, _ = c.removeUnacked(ackRequest{deliveryRef: f.deliveryRef, isSingle: true}, nil)
	}
	if restOffset != o.bytesWritten {
		b.buffers = append(kept, rest...)
	}
}

// moveBytes moves the first size bytes of src to the end of dst, without copying them. It returns both results.
func moveBytes(dst, src net.Buffers, size int) (_, _ net.Buffers) {
	for size > 0 {
		n := min(size, len(src[0]))
		dst = append(dst, src[0][:n])
		src[0] = src[0][n:]
		if len(src[0]) == 0 {
			src = src[1:]
		}
		size -= n
	}
	return dst, src
}
