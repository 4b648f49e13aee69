package session

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// add appends one frame and returns the offset of its end.
func (o *outbox) add(text string) uint64 {
	o.commit(frame.Message, 1, append(o.buffer(len(text)), text...))
	return o.bytesAppended
}

// flush takes and writes one burst.
func (o *outbox) flush() (text string, acked []autoAck) {
	burst := o.takeBurst()
	text = string(bytes.Join(burst.buffers, nil))
	return text, o.markWritten(burst, time.Time{})
}

func TestOutboxKeepsOrderAndCounts(t *testing.T) {
	t.Parallel()
	var o outbox
	var addedText strings.Builder
	for i := range 10_000 {
		text := fmt.Sprintf("frame %d;", i)
		o.add(text)
		addedText.WriteString(text)
	}
	want := addedText.String()
	if got := o.pendingBytes(); got != len(want) {
		t.Errorf("pending is %d, want %d", got, len(want))
	}
	got := ""
	for o.pendingBytes() > 0 {
		text, _ := o.flush()
		got += text
	}
	if got != want {
		t.Error("the bytes taken differ from the bytes added")
	}
}

func TestOutboxBurstEndsWithWholeFrame(t *testing.T) {
	t.Parallel()
	var o outbox
	body := bytes.Repeat([]byte{'b'}, maxBurstBytes)
	for range 3 {
		o.commit(frame.Message, 1, append(o.buffer(5), "head "...))
		o.appendShared(body)
	}
	for i := range 3 {
		text, _ := o.flush()
		if want := "head " + string(body); text != want {
			t.Fatalf("burst %d has %d bytes, want %d", i, len(text), len(want))
		}
	}
	if o.pendingBytes() != 0 {
		t.Errorf("%d bytes left", o.pendingBytes())
	}
}

func TestOutboxKeepsHeadsOfSharedFramesInSmallChunks(t *testing.T) {
	t.Parallel()
	var o outbox
	for range 3 {
		o.add("head ")
		o.appendShared([]byte("body"))
	}
	for i, c := range o.takeBurst().chunks {
		if cap(c.data) > smallChunkSize {
			t.Errorf("chunk %d holds %q in %d bytes, want at most %d", i, c.data, cap(c.data), smallChunkSize)
		}
	}
}

func TestOutboxNeverModifiesSharedBytes(t *testing.T) {
	t.Parallel()
	var o outbox
	sharedBytes := append(make([]byte, 0, 100), "shared"...)
	o.commit(frame.Message, 1, append(o.buffer(2), "a "...))
	o.appendShared(sharedBytes)
	o.add("b")
	if text, _ := o.flush(); text != "a sharedb" {
		t.Errorf("got %q", text)
	}
	o.add("overwrite?")
	if string(sharedBytes[:cap(sharedBytes)][:16]) != "shared\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00" {
		t.Errorf("shared bytes changed: %q", sharedBytes[:cap(sharedBytes)])
	}
}

func TestOutboxReturnsWrittenAndUnsentAutoAcks(t *testing.T) {
	t.Parallel()
	var o outbox
	for i := range 3 {
		end := o.add("frame")
		o.autoAcks = append(o.autoAcks, autoAck{endOffset: end, delivery: stream.Delivery{Sequence: uint64(i)}})
	}
	burst := o.takeBurst()
	o.autoAcks = append(o.autoAcks, autoAck{endOffset: o.add("late"), delivery: stream.Delivery{Sequence: 3}})
	if writtenAutoAcks := o.markWritten(burst, time.Time{}); len(writtenAutoAcks) != 3 || writtenAutoAcks[2].delivery.Sequence != 2 {
		t.Errorf("written: got %v, want the first three", writtenAutoAcks)
	}
	o.discard()
	if unsentAutoAcks := o.takeUnsent(); len(unsentAutoAcks) != 1 || unsentAutoAcks[0].delivery.Sequence != 3 || o.pendingBytes() != 0 {
		t.Errorf("unsent: got %v, want the fourth; %d bytes pending", unsentAutoAcks, o.pendingBytes())
	}
}

func TestOutboxKeepsNothingOfAWrittenBacklog(t *testing.T) { // Not parallel, because it inspects a pooled burst.
	var o outbox
	for range 100 {
		o.add("head ")
		o.appendShared([]byte("body"))
		o.ackWhenWritten(nil, stream.Delivery{})
	}
	burst := o.takeBurst()
	buffers, chunks := burst.buffers, burst.chunks
	o.markWritten(burst, time.Time{})
	for i := range buffers {
		if buffers[i] != nil || chunks[i].data != nil {
			t.Fatalf("the burst still refers to chunk %d", i)
		}
	}
	if o.takeBurst() != nil {
		t.Error("got a burst from an empty outbox")
	}
	if cap(o.chunks) > maxIdleCapacity || cap(o.autoAcks) > maxIdleCapacity {
		t.Errorf("the empty outbox has room for %d chunks and %d acks", cap(o.chunks), cap(o.autoAcks))
	}
}

func TestOutboxReusesChunksOfLargeFrames(t *testing.T) {
	if tier.Race {
		t.Skip("sync.Pool drops items at random under the race detector")
	}
	for _, size := range []int{largeChunkSize + 1, 100_000, 1 << 20} {
		allocations := testing.AllocsPerRun(100, func() {
			chunk := newChunk(false, size)
			if len(chunk) > 0 || cap(chunk) < size {
				t.Fatalf("size %d: got length %d and capacity %d", size, len(chunk), cap(chunk))
			}
			freeChunk(chunk[:size])
		})
		if allocations > 1 { // The pool needs a slice header.
			t.Errorf("size %d: got %v allocations, want 1", size, allocations)
		}
	}
}
