package ackwindow

import (
	"testing"
)

func TestWindowAcceptsEachAckOnce(t *testing.T) {
	t.Parallel()
	var w Window
	lastMsgNum := uint64(3_000)
	for n := uint64(1); n <= lastMsgNum; n++ {
		w.Add(n)
	}
	if !w.Ack(5, lastMsgNum, false) {
		t.Error("the ack of a message that has left the window was refused")
	}
	if !w.Ack(2_990, lastMsgNum, false) || w.Ack(2_990, lastMsgNum, false) {
		t.Error("want the first ack of a message accepted and the second refused")
	}
	if !w.Ack(2_995, lastMsgNum, true) || w.Ack(2_500, lastMsgNum, false) || !w.Ack(2_996, lastMsgNum, false) {
		t.Error("a cumulative ack must cover all earlier messages and no later one")
	}
}
