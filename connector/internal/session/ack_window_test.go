package session

import (
	"testing"
)

func TestWindowAcceptsEachAckOnce(t *testing.T) {
	t.Parallel()
	var w ackWindow
	lastMsgNum := uint64(3_000)
	for n := uint64(1); n <= lastMsgNum; n++ {
		w.add(n)
	}
	if !w.ack(5, lastMsgNum, false) {
		t.Error("the ack of a message that has left the window was refused")
	}
	if !w.ack(2_990, lastMsgNum, false) || w.ack(2_990, lastMsgNum, false) {
		t.Error("want the first ack of a message accepted and the second refused")
	}
	if !w.ack(2_995, lastMsgNum, true) || w.ack(2_500, lastMsgNum, false) || !w.ack(2_996, lastMsgNum, false) {
		t.Error("a cumulative ack must cover all earlier messages and no later one")
	}
}

func TestWindowCountsMessagesThatAreTooOldToTrack(t *testing.T) {
	t.Parallel()
	var w ackWindow
	const lastMsgNum = 3_000
	for n := uint64(1); n <= lastMsgNum; n++ {
		w.add(n)
	}
	for _, step := range []struct {
		msgNum      uint64
		cumulative  bool
		wantUnacked int
	}{{1, false, 2_999}, {500, true, 2_500}, {400, true, 2_500}, {2_990, true, 10}, {7, false, 10}} {
		if w.ack(step.msgNum, lastMsgNum, step.cumulative); w.unackedCount != step.wantUnacked {
			t.Errorf("after the ack of message %d: got %d unacked messages, want %d", step.msgNum, w.unackedCount, step.wantUnacked)
		}
	}
}
