package bridge_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/transaction"
)

// copyRedoRecords returns a function that stores the current redo records again, as a crash of nats-server can do after
// they have been deleted. Their progress notes stay deleted.
func (node *testNode) copyRedoRecords() (bringBack func()) {
	node.t.Helper()
	st, err := node.js.Stream(node.t.Context(), redoStreamName)
	if err != nil {
		node.t.Fatal(err)
	}
	var records []*nats.Msg
	for sequence := uint64(1); ; {
		m, err := st.GetMsg(node.t.Context(), sequence, jetstream.WithGetMsgSubject("_natstomp.redo.*.*.0"))
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			break
		} else if err != nil {
			node.t.Fatal(err)
		}
		records, sequence = append(records, &nats.Msg{Subject: m.Subject, Data: m.Data}), m.Sequence+1
	}
	return func() {
		for _, m := range records {
			if _, err := node.js.PublishMsg(node.t.Context(), m); err != nil {
				node.t.Fatal(err)
			}
		}
	}
}

// TestFinishedRecordsAreNotAppliedAgain brings back the deleted records of two processes. Between them is a waiting
// transaction, which must stay until a third process discards it.
func TestFinishedRecordsAreNotAppliedAgain(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, nil)
	node.updateQueueStream("full", func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = 1 })
	node.mustSend("/queue/full", "first")
	logs := []*transaction.Log{node.newRedoLog(&logBuffer{}), node.newRedoLog(&logBuffer{})}
	for i, channel := range []string{"x", "x", "full", "x", "x"} {
		if err := logs[i%2].CommitWithRecord(transaction.Transaction{Sends: node.newSends("/queue/"+channel, "a")}); err != nil {
			t.Fatal(err)
		}
	}
	node.expectQueueContent("x", "a", "a", "a", "a")
	bringBack := node.copyRedoRecords()
	logs[0].Stop()
	logs[1].Stop()
	log := node.restartRedoLog()
	waiting := log.WaitingTransactions()
	if len(waiting) != 1 {
		t.Fatalf("got the waiting transactions %v, want one", waiting)
	}
	if _, err := log.DropTransaction(waiting[0].ID); err != nil {
		t.Fatal(err)
	}
	log.Stop()
	node.updateQueueStream("full", func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = -1 })

	bringBack()
	if ids, _, err := log.ListRecords(); err != nil || len(ids) > 0 {
		t.Errorf("a backup would save the records %q (error: %v), want none", ids, err)
	}
	node.restartRedoLog()
	node.mustSend("/queue/x", "last")
	node.expectQueueContent("x", "last")
	node.expectQueueContent("full", "first")
	if got := node.streamMessageCount(redoStreamName); got != 1 {
		t.Errorf("the redo stream has %d messages, want only the finished list", got)
	}
}
