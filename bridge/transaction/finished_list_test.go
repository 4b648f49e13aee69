package transaction_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// copyRedoRecords returns a function that stores the current redo records again, as a crash of nats-server can do after
// they have been deleted. Their progress notes stay deleted.
func copyRedoRecords(node *bridgetest.Node) (bringBack func()) {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), redoStreamName)
	if err != nil {
		node.T.Fatal(err)
	}
	var records []*nats.Msg
	for sequence := uint64(1); ; {
		m, err := st.GetMsg(node.T.Context(), sequence, jetstream.WithGetMsgSubject("_natstomp.redo.*.*.0"))
		if errors.Is(err, jetstream.ErrMsgNotFound) {
			break
		} else if err != nil {
			node.T.Fatal(err)
		}
		records, sequence = append(records, &nats.Msg{Subject: m.Subject, Data: m.Data}), m.Sequence+1
	}
	return func() {
		for _, m := range records {
			if _, err := node.JS.PublishMsg(node.T.Context(), m); err != nil {
				node.T.Fatal(err)
			}
		}
	}
}

// TestFinishedRecordsAreNotAppliedAgain brings back the deleted records of two processes. Between them is a waiting
// transaction, which must stay until a third process discards it.
func TestFinishedRecordsAreNotAppliedAgain(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	limitToOneMessage(node, "full")
	node.MustSend("/queue/full", "first")
	logs := []*transaction.Log{node.NewRedoLog(&bridgetest.LogBuffer{}), node.NewRedoLog(&bridgetest.LogBuffer{})}
	for i, channel := range []string{"x", "x", "full", "x", "x"} {
		if err := bridgetest.CommitWithRecord(logs[i%2], transaction.Transaction{Sends: newSends(node, "/queue/"+channel, "a")}); err != nil {
			t.Fatal(err)
		}
	}
	expectQueueContent(node, "x", "a", "a", "a", "a")
	bringBack := copyRedoRecords(node)
	logs[0].Stop()
	logs[1].Stop()
	log := node.RestartRedoLog()
	waiting := log.WaitingTransactions()
	if len(waiting) != 1 {
		t.Fatalf("got the waiting transactions %v, want one", waiting)
	}
	if _, err := log.DropTransaction(waiting[0].ID); err != nil {
		t.Fatal(err)
	}
	log.Stop()
	updateQueueStream(node, "full", func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = -1 })

	bringBack()
	if ids, _, err := log.ListRecords(); err != nil || len(ids) > 0 {
		t.Errorf("a backup would save the records %q (error: %v), want none", ids, err)
	}
	node.RestartRedoLog()
	node.MustSend("/queue/x", "last")
	expectQueueContent(node, "x", "last")
	expectQueueContent(node, "full", "first")
	if got := node.StreamMessageCount(redoStreamName); got != 1 {
		t.Errorf("the redo stream has %d messages, want only the finished list", got)
	}
}
