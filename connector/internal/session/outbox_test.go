package session

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
)

// add appends one frame and returns the offset of its end.
func (o *Outbox) add(text string) uint64 {
	o.Commit(frame.Message, 1, append(o.Buffer(len(text)), text...))
	return o.bytesAppended
}

// flush takes and writes one burst.
func (o *Outbox) flush() (text string, acked []autoAck) {
	burst := o.TakeBurst()
	text = string(bytes.Join(burst.Buffers, nil))
	return text, o.MarkWritten(burst, time.Time{})
}

func TestOutboxKeepsOrderAndCounts(t *testing.T) {
	t.Parallel()
	var o Outbox
	var addedText strings.Builder
	for i := range 10_000 {
		text := fmt.Sprintf("frame %d;", i)
		o.add(text)
		addedText.WriteString(text)
	}
	want := addedText.String()
	if got := o.PendingBytes(); got != len(want) {
		t.Errorf("pending is %d, want %d", got, len(want))
	}
	got := ""
	for o.PendingBytes() > 0 {
		text, _ := o.flush()
		got += text
	}
	if got != want {
		t.Error("the bytes taken differ from the bytes added")
	}
}

func TestOutboxBurstEndsWithWholeFrame(t *testing.T) {
	t.Parallel()
	var o Outbox
	body := bytes.Repeat([]byte{'b'}, maxBurstBytes)
	for range 3 {
		o.Commit(frame.Message, 1, append(o.Buffer(5), "head "...))
		o.AppendShared(body)
	}
	for i := range 3 {
		text, _ := o.flush()
		if want := "head " + string(body); text != want {
			t.Fatalf("burst %d has %d bytes, want %d", i, len(text), len(want))
		}
	}
	if o.PendingBytes() != 0 {
		t.Errorf("%d bytes left", o.PendingBytes())
	}
}

func TestOutboxKeepsHeadsOfSharedFramesInSmallChunks(t *testing.T) {
	t.Parallel()
	var o Outbox
	for range 3 {
		o.add("head ")
		o.AppendShared([]byte("body"))
	}
	for i, c := range o.TakeBurst().chunks {
		if cap(c.Data) > smallChunkSize {
			t.Errorf("chunk %d holds %q in %d bytes, want at most %d", i, c.Data, cap(c.Data), smallChunkSize)
		}
	}
}

func TestOutboxNeverModifiesSharedBytes(t *testing.T) {
	t.Parallel()
	var o Outbox
	sharedBytes := append(make([]byte, 0, 100), "shared"...)
	o.Commit(frame.Message, 1, append(o.Buffer(2), "a "...))
	o.AppendShared(sharedBytes)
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
	var o Outbox
	for i := range 3 {
		end := o.add("frame")
		o.AutoAcks = append(o.AutoAcks, autoAck{endOffset: end, Delivery: stream.Delivery{Sequence: uint64(i)}})
	}
	burst := o.TakeBurst()
	o.AutoAcks = append(o.AutoAcks, autoAck{endOffset: o.add("late"), Delivery: stream.Delivery{Sequence: 3}})
	if writtenAutoAcks := o.MarkWritten(burst, time.Time{}); len(writtenAutoAcks) != 3 || writtenAutoAcks[2].Delivery.Sequence != 2 {
		t.Errorf("written: got %v, want the first three", writtenAutoAcks)
	}
	if unsentAutoAcks := o.Discard(); len(unsentAutoAcks) != 1 || unsentAutoAcks[0].Delivery.Sequence != 3 || o.PendingBytes() != 0 {
		t.Errorf("unsent: got %v, want the fourth; %d bytes pending", unsentAutoAcks, o.PendingBytes())
	}
}

func TestOutboxKeepsNothingOfAWrittenBacklog(t *testing.T) { // Not parallel, because it inspects a pooled burst.
	var o Outbox
	for range 100 {
		o.add("head ")
		o.AppendShared([]byte("body"))
		o.AckWhenWritten(nil, stream.Delivery{})
	}
	burst := o.TakeBurst()
	buffers, chunks := burst.Buffers, burst.chunks
	o.MarkWritten(burst, time.Time{})
	for i := range buffers {
		if buffers[i] != nil || chunks[i].Data != nil {
			t.Fatalf("the burst still refers to chunk %d", i)
		}
	}
	if o.TakeBurst() != nil {
		t.Error("got a burst from an empty outbox")
	}
	if cap(o.chunks) > maxIdleCapacity || cap(o.AutoAcks) > maxIdleCapacity {
		t.Errorf("the empty outbox has room for %d chunks and %d acks", cap(o.chunks), cap(o.AutoAcks))
	}
}
