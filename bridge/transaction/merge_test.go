package transaction_test

import (
	"errors"
	"slices"
	"testing"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestMergedCommits checks that transactions to the same queues share a record, with all their messages and acks.
func TestMergedCommits(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node, worker := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(3)
		bodies := []string{"0", "1", "2"}
		node.MustSend("/queue/in", bodies...)
		defer node.Subscribe("/queue/in", worker).Stop(worker.TakeUnacked)
		worker.ExpectBodies(t, bodies...)
		var txs []transaction.Transaction
		for i, d := range worker.TakeUnacked() {
			txs = append(txs, transaction.Transaction{Sends: sendToBoth(node, bodies[i]), Acks: []stream.Delivery{d}})
		}
		if err := errors.Join(node.NewRedoLog(&bridgetest.LogBuffer{}).CommitAtOnce(bubble.Settle, txs...)...); err != nil {
			t.Fatal(err)
		}
		bubble.Settle()
		if records, inputs := node.StreamMessageCount("natstomp_redo"), node.QueueLength("in"); records != 1 || inputs != 0 {
			t.Errorf("got %d records and %d inputs, want 1 and 0", records, inputs)
		}
		for _, queue := range []string{"/queue/a", "/queue/b"} {
			c := bridgetest.NewConsumer(10)
			defer node.Subscribe(queue, c).Stop(c.TakeUnacked)
			c.ExpectBodies(t, bodies...)
		}
	})
}

// TestRejectedMergedCommit checks that a transaction that does not fit leaves those that were merged with it alone.
func TestRejectedMergedCommit(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const maxBytes = 6 << 10
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.QueueSettings = bridgetest.QueueSettingsWithMaxBytes(maxBytes) })
		var txs []transaction.Transaction
		for _, body := range []string{"small", string(make([]byte, maxBytes)), "small"} {
			txs = append(txs, transaction.Transaction{Sends: sendToBoth(node, body)})
		}
		errs := node.NewRedoLog(&bridgetest.LogBuffer{}).CommitAtOnce(bubble.Settle, txs...)
		if errs[0] != nil || !errors.Is(errs[1], stream.ErrQueueFull) || errs[2] != nil {
			t.Errorf("got %v, want only the second to fail", errs)
		}
		if a, b := node.QueueLength("a"), node.QueueLength("b"); a != 2 || b != 2 {
			t.Errorf("the queues have %d and %d messages, want 2", a, b)
		}
	})
}

// TestUnmergedCommits checks the kinds of transaction that get a record of their own.
func TestUnmergedCommits(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	sends := sendToBoth(node, "x")
	key := transaction.MergeKey(&transaction.Transaction{Sends: sends})
	for i, tx := range []transaction.Transaction{
		{Sends: sends[:1]},
		{Sends: sends, DedupIDs: []string{"id"}},
		{Sends: sends, IsAckOverdue: true},
		{Sends: sends, Acks: []stream.Delivery{{Redelivered: true}}},
		{Sends: slices.Repeat(sends, 9)},
		{Sends: sendToBoth(node, string(make([]byte, 9<<10)))},
		{Sends: append(sends[:1:1], node.NewSend("/topic/b", "x", bridge.SendOptions{}))},
	} {
		if transaction.MergeKey(&tx) == key {
			t.Errorf("transaction %d can be merged", i)
		}
	}
}

func sendToBoth(node *bridgetest.Node, body string) []bridge.Send {
	return []bridge.Send{node.NewSend("/queue/a", body, bridge.SendOptions{}), node.NewSend("/queue/b", body, bridge.SendOptions{})}
}
