package session

import (
	"net"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/connector/frame"
)

// This file buffers the encoded frames that wait to be written to one connection. Frames are appended to pooled
// buffers called chunks. The connection's writer goroutine takes them out in batches called bursts.

const (
	// An outbox stores frames in buffers called chunks. The first chunk has smallChunkSize bytes, which is enough for a
	// connection with little traffic. A chunk that follows shared bytes is small too, because it may hold only the
	// start of the next shared frame. All other chunks have at least largeChunkSize bytes.
	smallChunkSize, largeChunkSize = 2 << 10, 16 << 10
	// maxBurstBytes limits a burst, the batch of frames in one socket write. The last frame of a burst may exceed it.
	maxBurstBytes = 256 << 10
	// maxIdleCapacity is the largest number of elements for which an empty outbox keeps a slice.
	maxIdleCapacity = 8
)

// The pools hold unused chunks. A connection keeps no chunk while its outbox is empty.
var (
	smallChunkPool = sync.Pool{New: func() any { return new([smallChunkSize]byte) }}
	largeChunkPool = sync.Pool{New: func() any { return new([largeChunkSize]byte) }}
)

// newChunk returns an empty buffer with a capacity of at least minSize bytes.
func newChunk(preferSmall bool, minSize int) []byte {
	switch {
	case preferSmall && minSize <= smallChunkSize:
		return smallChunkPool.Get().(*[smallChunkSize]byte)[:0]
	case minSize <= largeChunkSize:
		return largeChunkPool.Get().(*[largeChunkSize]byte)[:0]
	}
	return bufferpool.GetSized(minSize)
}

// freeChunk returns a buffer from newChunk to its pool.
func freeChunk(buf []byte) {
	switch cap(buf) {
	case smallChunkSize:
		smallChunkPool.Put((*[smallChunkSize]byte)(buf[:smallChunkSize]))
	case largeChunkSize:
		largeChunkPool.Put((*[largeChunkSize]byte)(buf[:largeChunkSize]))
	default:
		bufferpool.PutSized(buf)
	}
}

// chunk is a contiguous run of bytes to write.
type chunk struct {
	data           []byte
	frames         sentFrameCounts // the frames that start in this chunk
	pulledBytes    int             // this chunk's part of outbox.pulledBytes
	continuesFrame bool            // the chunk continues a frame that started in the previous chunk
	isShared       bool            // several connections write the same Data, so it must not be modified
}

// autoAck is a delivery to an ack:auto subscription. The connection acks it once its frame has been written.
type autoAck struct {
	endOffset uint64 // the outbox's total of appended bytes at the end of this message's frame
	sub       *consumerSubscription
	delivery  stream.Delivery
}

// outbox holds the frames that wait to be written to one connection. The zero value is an empty outbox.
// The connection's mutex guards it.
type outbox struct {
	chunks              []chunk
	autoAcks            []autoAck // the ack:auto deliveries whose frames have not been written yet
	unsent              []autoAck // the ack:auto deliveries whose frames were dropped; they must be requeued
	bytesAppended       uint64    // total bytes added to the outbox
	bytesPassedToWriter uint64    // total bytes passed to the writer
	bytesWritten        uint64    // total bytes written to the socket
	lastWrite           time.Time // when the last burst was written
	heldBytes           int       // the size of the messages that wait outside the outbox for room under a prefetch limit
	keptBytes           int       // the size of the delivered topic messages that are kept for a redelivery
	pulledBytes         int       // the part of pendingBytes that was added with commitPulled
	closed              bool      // no more frames may be appended; the writer exits when the outbox is empty

	expiring []expiringFrame // the topic messages that may expire before the writer takes them, oldest first

	overflowing   []*liveSubscription // the subscriptions that have an overflow, in the order of their turns
	overflowBytes int                 // the size of the messages in their overflows
	canOverflow   bool                // a subscription that can overflow has received a message
}

// pendingBytes returns the number of bytes that have not been written yet.
func (o *outbox) pendingBytes() int { return int(o.bytesAppended - o.bytesWritten) }

// bufferedBytes returns pendingBytes plus heldBytes, which is the memory that waits for the client.
func (o *outbox) bufferedBytes() int { return o.pendingBytes() + o.heldBytes }

// isEmpty reports whether the writer has taken all chunks.
func (o *outbox) isEmpty() bool { return len(o.chunks) == 0 }

// buffer returns a buffer with at least size bytes of spare capacity. The caller appends frames to it and passes the
// result to commit.
func (o *outbox) buffer(size int) []byte {
	n := len(o.chunks)
	if n > 0 {
		if lastChunk := &o.chunks[n-1]; !lastChunk.isShared && cap(lastChunk.data)-len(lastChunk.data) >= size {
			return lastChunk.data
		}
	}
	buf := newChunk(n == 0 || o.chunks[n-1].isShared, size)
	o.chunks = append(o.chunks, chunk{data: buf})
	return buf
}

// commit adds frames to the outbox. The caller gets buf from buffer and appends the frames to it. The parameters
// command and frameCount give the type and the number of those frames, for the metrics.
func (o *outbox) commit(command frame.Command, frameCount uint32, buf []byte) {
	lastChunk := &o.chunks[len(o.chunks)-1]
	o.bytesAppended += uint64(len(buf) - len(lastChunk.data))
	lastChunk.data = buf
	lastChunk.frames.count(command, frameCount)
}

// commitPulled is like commit, for one MESSAGE from a source that pauses while the client is behind, such as a queue.
func (o *outbox) commitPulled(buf []byte) {
	lastChunk := &o.chunks[len(o.chunks)-1]
	size := len(buf) - len(lastChunk.data)
	lastChunk.pulledBytes += size
	o.pulledBytes += size
	o.commit(frame.Message, 1, buf)
}

// appendShared completes the frame whose start was just passed to commit. It adds sharedBytes without copying them.
// Other connections write the same bytes, so they must not be modified.
func (o *outbox) appendShared(sharedBytes []byte) {
	o.chunks = append(o.chunks, chunk{data: sharedBytes, continuesFrame: true, isShared: true})
	o.bytesAppended += uint64(len(sharedBytes))
}

// ackWhenWritten marks the most recently added frame as an ack:auto message. markWritten returns d once that frame has
// been written, so that the caller can ack it.
func (o *outbox) ackWhenWritten(sub *consumerSubscription, d stream.Delivery) {
	o.autoAcks = append(o.autoAcks, autoAck{endOffset: o.bytesAppended, sub: sub, delivery: d})
}

// burst is a batch of whole frames for one socket write.
type burst struct {
	buffers net.Buffers // the bytes to write; the caller may modify the slice
	chunks  []chunk
}

var burstPool = sync.Pool{New: func() any { return new(burst) }}

// takeBurst removes and returns the next burst, or returns nil if the outbox is empty. The caller writes the burst and
// then calls markWritten.
func (o *outbox) takeBurst() *burst {
	if o.isEmpty() {
		o.shrink()
		return nil
	}
	b := burstPool.Get().(*burst)
	size, n := 0, 0
	for n < len(o.chunks) && (size < maxBurstBytes || o.chunks[n].continuesFrame) {
		size += len(o.chunks[n].data)
		b.buffers = append(b.buffers, o.chunks[n].data)
		n++
	}
	b.chunks = append(b.chunks, o.chunks[:n]...)
	remainingCount := copy(o.chunks, o.chunks[n:])
	clear(o.chunks[remainingCount:])
	o.chunks = o.chunks[:remainingCount]
	o.bytesPassedToWriter += uint64(size)
	return b
}

// shrink releases the slices of an empty outbox if a backlog has made them large.
func (o *outbox) shrink() {
	if cap(o.chunks) > maxIdleCapacity {
		o.chunks = nil
	}
	o.expiring = nil
	if len(o.autoAcks) == 0 && cap(o.autoAcks) > maxIdleCapacity {
		o.autoAcks = nil
	}
}

// markWritten records that burst has been written, and frees it. It returns the ack:auto deliveries in the burst,
// which the caller must ack.
func (o *outbox) markWritten(burst *burst, writtenAt time.Time) []autoAck {
	o.bytesWritten, o.lastWrite = o.bytesPassedToWriter, writtenAt
	for _, c := range burst.chunks {
		o.pulledBytes -= c.pulledBytes
		if !c.isShared {
			freeChunk(c.data)
		}
	}
	clear(burst.chunks)
	clear(burst.buffers)
	burst.chunks, burst.buffers = burst.chunks[:0], burst.buffers[:0]
	burstPool.Put(burst)
	n := 0
	for n < len(o.autoAcks) && o.autoAcks[n].endOffset <= o.bytesWritten {
		n++
	}
	if n == 0 {
		return nil
	}
	writtenAutoAcks := append([]autoAck(nil), o.autoAcks[:n]...)
	remainingCount := copy(o.autoAcks, o.autoAcks[n:])
	clear(o.autoAcks[remainingCount:])
	o.autoAcks = o.autoAcks[:remainingCount]
	return writtenAutoAcks
}

// discard drops all frames that the writer has not taken yet. The ack:auto deliveries among them become unsent.
func (o *outbox) discard() {
	for _, c := range o.chunks {
		o.pulledBytes -= c.pulledBytes
	}
	o.chunks = nil
	o.expiring = nil
	o.bytesAppended = o.bytesPassedToWriter
	n := 0
	for n < len(o.autoAcks) && o.autoAcks[n].endOffset <= o.bytesPassedToWriter {
		n++
	}
	o.unsent = append(o.unsent, o.autoAcks[n:]...)
	o.autoAcks = o.autoAcks[:n]
}

// abandon closes the outbox after the writer has exited. The ack:auto deliveries that are not known to have been
// written become unsent.
func (o *outbox) abandon() {
	o.unsent = append(o.unsent, o.autoAcks...)
	o.autoAcks, o.chunks = nil, nil
	o.closed = true
}

// takeUnsent removes and returns the unsent ack:auto deliveries.
func (o *outbox) takeUnsent() (unsent []autoAck) {
	unsent, o.unsent = o.unsent, nil
	return unsent
}

// takeUnsentOf removes the unsent ack:auto deliveries of s, and appends them to dst.
func (o *outbox) takeUnsentOf(s *consumerSubscription, dst []stream.Delivery) []stream.Delivery {
	o.unsent = slices.DeleteFunc(o.unsent, func(a autoAck) bool {
		if a.sub == s {
			dst = append(dst, a.delivery)
		}
		return a.sub == s
	})
	return dst
}
