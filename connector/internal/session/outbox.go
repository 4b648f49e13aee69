package session

import (
	"net"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
)

// This file buffers the encoded frames that wait to be written to one connection. Frames are appended to pooled
// buffers called chunks. The connection's writer goroutine takes them out in batches called bursts.

const (
	// An outbox stores frames in buffers called chunks. The first chunk has smallChunkSize bytes, which is enough for a
	// connection with little traffic. A chunk that follows shared bytes is small too, because it may hold only the
	// start of the next shared frame. All other chunks have largeChunkSize bytes.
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
	return make([]byte, 0, minSize)
}

// freeChunk returns a buffer to the pool for its capacity. If there is no such pool, the buffer is left to the garbage
// collector.
func freeChunk(buf []byte) {
	switch cap(buf) {
	case smallChunkSize:
		smallChunkPool.Put((*[smallChunkSize]byte)(buf[:smallChunkSize]))
	case largeChunkSize:
		largeChunkPool.Put((*[largeChunkSize]byte)(buf[:largeChunkSize]))
	}
}

// chunk is a contiguous run of bytes to write.
type chunk struct {
	Data           []byte
	Frames         SentFrameCounts // the frames that start in this chunk
	pulledBytes    int             // this chunk's part of Outbox.PulledBytes
	continuesFrame bool            // the chunk continues a frame that started in the previous chunk
	isShared       bool            // several connections write the same Data, so it must not be modified
}

// autoAck is a delivery to an ack:auto subscription. The connection acks it once its frame has been written.
type autoAck struct {
	endOffset uint64 // the outbox's total of appended bytes at the end of this message's frame
	Sub       *subscription
	Delivery  stream.Delivery
}

// Outbox holds the frames that wait to be written to one connection. The zero value is
// an empty outbox. The connection's mutex guards it.
type Outbox struct {
	chunks              []chunk
	AutoAcks            []autoAck
	bytesAppended       uint64    // total bytes added to the outbox
	bytesPassedToWriter uint64    // total bytes passed to the writer
	BytesWritten        uint64    // total bytes written to the socket
	LastWrite           time.Time // when the last burst was written
	HeldBytes           int       // the size of the messages that wait outside the outbox for room under a prefetch limit
	PulledBytes         int       // the part of PendingBytes that was added with CommitPulled
	Closed              bool      // no more frames may be appended; the writer exits when the outbox is empty
}

// PendingBytes returns the number of bytes that have not been written yet.
func (o *Outbox) PendingBytes() int { return int(o.bytesAppended - o.BytesWritten) }

// BufferedBytes returns PendingBytes plus HeldBytes, which is the memory that waits for the client.
func (o *Outbox) BufferedBytes() int { return o.PendingBytes() + o.HeldBytes }

// IsEmpty reports whether the writer has taken all chunks.
func (o *Outbox) IsEmpty() bool { return len(o.chunks) == 0 }

// Buffer returns a buffer with at least size bytes of spare capacity. The caller appends frames to it and passes the
// result to Commit.
func (o *Outbox) Buffer(size int) []byte {
	n := len(o.chunks)
	if n > 0 {
		if lastChunk := &o.chunks[n-1]; !lastChunk.isShared && cap(lastChunk.Data)-len(lastChunk.Data) >= size {
			return lastChunk.Data
		}
	}
	buf := newChunk(n == 0 || o.chunks[n-1].isShared, size)
	o.chunks = append(o.chunks, chunk{Data: buf})
	return buf
}

// Commit adds frames to the outbox. The caller gets buf from Buffer and appends the frames to it. The parameters
// command and frameCount give the type and the number of those frames, for the metrics.
func (o *Outbox) Commit(command frame.Command, frameCount uint32, buf []byte) {
	lastChunk := &o.chunks[len(o.chunks)-1]
	o.bytesAppended += uint64(len(buf) - len(lastChunk.Data))
	lastChunk.Data = buf
	lastChunk.Frames.Count(command, frameCount)
}

// CommitPulled is like Commit, for one MESSAGE from a source that pauses while the client is behind, such as a queue.
func (o *Outbox) CommitPulled(buf []byte) {
	lastChunk := &o.chunks[len(o.chunks)-1]
	size := len(buf) - len(lastChunk.Data)
	lastChunk.pulledBytes += size
	o.PulledBytes += size
	o.Commit(frame.Message, 1, buf)
}

// AppendShared completes the frame whose start was just passed to Commit. It adds sharedBytes without copying them.
// Other connections write the same bytes, so they must not be modified.
func (o *Outbox) AppendShared(sharedBytes []byte) {
	o.chunks = append(o.chunks, chunk{Data: sharedBytes, continuesFrame: true, isShared: true})
	o.bytesAppended += uint64(len(sharedBytes))
}

// AckWhenWritten marks the most recently added frame as an ack:auto message. MarkWritten returns d once that frame has
// been written, so that the caller can ack it.
func (o *Outbox) AckWhenWritten(sub *subscription, d stream.Delivery) {
	o.AutoAcks = append(o.AutoAcks, autoAck{endOffset: o.bytesAppended, Sub: sub, Delivery: d})
}

// Burst is a batch of whole frames for one socket write.
type Burst struct {
	Buffers net.Buffers // the bytes to write; the caller may modify the slice
	chunks  []chunk
}

var burstPool = sync.Pool{New: func() any { return new(Burst) }}

// TakeBurst removes and returns the next burst, or returns nil if the outbox is empty. The caller writes the burst and
// then calls MarkWritten.
func (o *Outbox) TakeBurst() *Burst {
	if o.IsEmpty() {
		o.shrink()
		return nil
	}
	b := burstPool.Get().(*Burst)
	size, n := 0, 0
	for n < len(o.chunks) && (size < maxBurstBytes || o.chunks[n].continuesFrame) {
		size += len(o.chunks[n].Data)
		b.Buffers = append(b.Buffers, o.chunks[n].Data)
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
func (o *Outbox) shrink() {
	if cap(o.chunks) > maxIdleCapacity {
		o.chunks = nil
	}
	if len(o.AutoAcks) == 0 && cap(o.AutoAcks) > maxIdleCapacity {
		o.AutoAcks = nil
	}
}

// MarkWritten records that burst has been written, and frees it. It returns the ack:auto deliveries in the burst,
// which the caller must ack.
func (o *Outbox) MarkWritten(burst *Burst, writtenAt time.Time) []autoAck {
	o.BytesWritten, o.LastWrite = o.bytesPassedToWriter, writtenAt
	for _, c := range burst.chunks {
		o.PulledBytes -= c.pulledBytes
		if !c.isShared {
			freeChunk(c.Data)
		}
	}
	clear(burst.chunks)
	clear(burst.Buffers)
	burst.chunks, burst.Buffers = burst.chunks[:0], burst.Buffers[:0]
	burstPool.Put(burst)
	n := 0
	for n < len(o.AutoAcks) && o.AutoAcks[n].endOffset <= o.BytesWritten {
		n++
	}
	if n == 0 {
		return nil
	}
	writtenAutoAcks := append([]autoAck(nil), o.AutoAcks[:n]...)
	remainingCount := copy(o.AutoAcks, o.AutoAcks[n:])
	clear(o.AutoAcks[remainingCount:])
	o.AutoAcks = o.AutoAcks[:remainingCount]
	return writtenAutoAcks
}

// Discard drops all frames that the writer has not taken yet, and returns the ack:auto deliveries among them.
func (o *Outbox) Discard() []autoAck {
	for _, c := range o.chunks {
		o.PulledBytes -= c.pulledBytes
	}
	o.chunks = nil
	o.bytesAppended = o.bytesPassedToWriter
	n := 0
	for n < len(o.AutoAcks) && o.AutoAcks[n].endOffset <= o.bytesPassedToWriter {
		n++
	}
	unsentAutoAcks := append([]autoAck(nil), o.AutoAcks[n:]...)
	o.AutoAcks = o.AutoAcks[:n]
	return unsentAutoAcks
}

// Abandon closes the outbox after the writer has exited. It returns the ack:auto deliveries that are not known to have
// been written.
func (o *Outbox) Abandon() []autoAck {
	unsentAutoAcks := o.AutoAcks
	o.AutoAcks, o.chunks = nil, nil
	o.Closed = true
	return unsentAutoAcks
}
