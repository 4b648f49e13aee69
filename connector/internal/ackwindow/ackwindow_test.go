package ackwindow

import (
	"testing"
)

func TestTopicWindow(t *testing.T) {
	var w Window
	last := uint64(3_000)
	for n := uint64(1); n <= last; n++ {
		w.Add(n)
	}
	if !w.Ack(5, last, false) {
		t.Error("a message too old to know is refused")
	}
	if !w.Ack(2_990, last, false) || w.Ack(2_990, last, false) {
		t.Error("a message can be settled once")
	}
	if !w.Ack(2_995, last, true) || w.Ack(2_500, last, false) || !w.Ack(2_996, last, false) {
		t.Error("cumulative: everything up to the message, nothing after it")
	}
}
