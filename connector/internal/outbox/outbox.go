package outbox

import (
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

const (
	// firstChunk is the size of the only chunk of a connection that has little to write, nextChunk that of all others.
	firstChunk, nextChunk = 2 << 10, 16 << 10
	// burstSize bounds what is handed to the socket at once.
	burstSize = 256 << 10
)

// Chunks that no connection uses. A connection keeps none while it has nothing to write.
var (
	firstChunks = sync.Pool{New: func() any { return new([firstChunk]byte) }}
	nextChunks  = sync.Pool{New: func() any { return new([nextChunk]byte) }}
)

// newChunk returns an empty buffer for at least room octets.
func newChunk(first bool, room int) []byte {
	switch {
	case first && room <= firstChunk:
		return firstChunks.Get().(*[firstChunk]byte)[:0]
	case room <= nextChunk:
		return nextChunks.Get().(*[nextChunk]byte)[:0]
	}
	return make([]byte, 0, room)
}

// freeChunk takes a buffer of newChunk back, or one that an append has put in its place, which is dropped.
func freeChunk(buf []byte) {
	switch cap(buf) {
	case firstChunk:
		firstChunks.Put((*[firstChunk]byte)(buf[:firstChunk]))
	case nextChunk:
		nextChunks.Put((*[nextChunk]byte)(buf[:nextChunk]))
	}
}

// Chunk is a run of octets to write. A chunk that is joined holds the continuation of a frame that began in the chunk
// before; one that is shared belongs to several connections and is never written into.
type Chunk struct {
	Data   []byte
	Frames traffic.SentFrames // those that begin in it
	joined bool
	shared bool
}

// AutoAck is a delivery that is settled once everything up to end is written (ack:auto).
type AutoAck[S any] struct {
	end      uint64
	Sub      S
	Delivery stream.Delivery
}

// Outbox is what waits to be written to one connection. All of it is guarded by conn.mu.
type Outbox[S any] struct {
	chunks       []Chunk
	AutoAcks     []AutoAck[S]
	appended     uint64    // octets ever accepted
	taken        uint64    // octets ever handed to the writer
	BytesWritten uint64    // octets ever written
	LastWrite    time.Time // when the last of them were
	Closed       bool      // nothing more is accepted; the writer ends when all is written
}

// Pending is the octets that are not written yet.
func (o *Outbox[S]) Pending() int { return int(o.appended - o.BytesWritten) }

// Buffer returns the buffer to append a frame of about room octets to; keep takes it back.
func (o *Outbox[S]) Buffer(room int) []byte {
	n := len(o.chunks)
	if n > 0 {
		if last := &o.chunks[n-1]; !last.shared && cap(last.Data)-len(last.Data) >= room {
			return last.Data
		}
	}
	buf := newChunk(n == 0, room)
	o.chunks = append(o.chunks, Chunk{Data: buf})
	return buf
}

// Commit puts back the buffer that tail returned, extended by so many whole frames of a command.
func (o *Outbox[S]) Commit(command frame.Command, frames uint32, buf []byte) {
	last := &o.chunks[len(o.chunks)-1]
	o.appended += uint64(len(buf) - len(last.Data))
	last.Data = buf
	last.Frames.Count(command, frames)
}

// AppendShared appends octets that belong to the frame just begun and that other connections write too.
func (o *Outbox[S]) AppendShared(shared []byte) {
	o.chunks = append(o.chunks, Chunk{Data: shared, joined: true, shared: true})
	o.appended += uint64(len(shared))
}

// TakeBurst hands over the chunks of the next burst, always whole frames. The caller returns them with done.
func (o *Outbox[S]) TakeBurst(into []Chunk) []Chunk {
	size, n := 0, 0
	for n < len(o.chunks) && (size < burstSize || o.chunks[n].joined) {
		size += len(o.chunks[n].Data)
		n++
	}
	into = append(into, o.chunks[:n]...)
	rest := copy(o.chunks, o.chunks[n:])
	clear(o.chunks[rest:])
	o.chunks = o.chunks[:rest]
	o.taken += uint64(size)
	return into
}

// MarkWritten counts a burst as written at a time, frees its buffers and returns the deliveries that it settled.
func (o *Outbox[S]) MarkWritten(burst []Chunk, at time.Time) []AutoAck[S] {
	o.BytesWritten, o.LastWrite = o.taken, at
	for _, c := range burst {
		if !c.shared {
			freeChunk(c.Data)
		}
	}
	n := 0
	for n < len(o.AutoAcks) && o.AutoAcks[n].end <= o.BytesWritten {
		n++
	}
	if n == 0 {
		return nil
	}
	settled := append([]AutoAck[S](nil), o.AutoAcks[:n]...)
	rest := copy(o.AutoAcks, o.AutoAcks[n:])
	clear(o.AutoAcks[rest:])
	o.AutoAcks = o.AutoAcks[:rest]
	return settled
}

// Discard drops everything that the writer does not have yet and returns the deliveries that are thereby not written.
func (o *Outbox[S]) Discard() []AutoAck[S] {
	o.chunks = nil
	o.appended = o.taken
	n := 0
	for n < len(o.AutoAcks) && o.AutoAcks[n].end <= o.taken {
		n++
	}
	lost := append([]AutoAck[S](nil), o.AutoAcks[n:]...)
	o.AutoAcks = o.AutoAcks[:n]
	return lost
}

// Abandon returns all deliveries that are not known to be written. The writer has ended.
func (o *Outbox[S]) Abandon() []AutoAck[S] {
	lost := o.AutoAcks
	o.AutoAcks, o.chunks = nil, nil
	o.Closed = true
	return lost
}

// Totals returns the number of bytes and frames in a burst.
func Totals(burst []Chunk) (size int, frames traffic.SentFrames) {
	for i := range burst {
		size += len(burst[i].Data)
		frames.Add(burst[i].Frames)
	}
	return size, frames
}

// IsEmpty reports whether the writer has taken all chunks.
func (o *Outbox[S]) IsEmpty() bool { return len(o.chunks) == 0 }

// AckWhenWritten records that the frame appended last is a delivery to acknowledge once it has been written.
func (o *Outbox[S]) AckWhenWritten(sub S, d stream.Delivery) {
	o.AutoAcks = append(o.AutoAcks, AutoAck[S]{end: o.appended, Sub: sub, Delivery: d})
}
