package transaction_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// moveToTarget dead-letters a message of the queue "in" to the queue "x", and returns the result.
func moveToTarget(node *bridgetest.Node, log *transaction.Log, d stream.Delivery) error {
	done := make(chan error, 1)
	log.MoveToDLQ(transaction.DeadLetter{
		Delivery: d, SourceRoute: node.Route("/queue/in", router.Subscribe), Target: "x", Done: func(err error) { done <- err },
	})
	return bridgetest.AwaitResult(node.T, "MoveToDLQ", done)
}

// TestDeadLetterBehindWaitingTransaction checks that a message goes to its queue's own dead-letter queue only if the
// target is full. A transaction also waits for a target that is unavailable, as it is during an election. A job that
// left its retry cycle then would never run.
func TestDeadLetterBehindWaitingTransaction(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		breakTarget     func(node *bridgetest.Node, channel string)
		wantErr         error
		wantDeadLetters uint64
	}{
		"full":        {limitToOneMessage, nil, 1},
		"unavailable": {makeUnavailable, transaction.ErrEarlierTransactionWaits, 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, consumer := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
			node.MustSend("/queue/in", "job")
			node.MustSend("/queue/x", "first")
			defer node.AckAllAndStop(node.Subscribe("/queue/in", consumer), consumer)
			consumer.ExpectBodies(t, "job")
			c.breakTarget(node, "x")
			log := node.NewRedoLog(&bridgetest.LogBuffer{})
			if err := bridgetest.CommitWithRecord(log, transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b")}); err != nil {
				t.Fatal(err)
			}
			if err := moveToTarget(node, log, consumer.TakeUnacked()[0]); !errors.Is(err, c.wantErr) {
				t.Errorf("got %v, want %v", err, c.wantErr)
			}
			if got := node.QueueLength("dlq.in"); got != c.wantDeadLetters {
				t.Errorf("got %d messages in dlq.in, want %d", got, c.wantDeadLetters)
			}
		})
	}
}

// TestDeadLetterThatIsNotFoundIsNotAcked rejects a delivery whose sequence now belongs to a newer message, as in a
// queue that was deleted and created again. An ack would remove the newer message.
func TestDeadLetterThatIsNotFoundIsNotAcked(t *testing.T) {
	t.Parallel()
	node, consumer := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
	node.MustSend("/queue/in", "new")
	defer node.AckAllAndStop(node.Subscribe("/queue/in", consumer), consumer)
	consumer.ExpectBodies(t, "new")
	old := consumer.TakeUnacked()[0]
	info, _ := message.ParseAckSubject(old.Reply)
	old.Reply = strings.Replace(old.Reply, strconv.FormatInt(info.StoredAt.UnixNano(), 10), "1", 1)
	if err := moveToTarget(node, node.NewRedoLog(&bridgetest.LogBuffer{}), old); !errors.Is(err, transaction.ErrAlreadyAcked) {
		t.Fatalf("got %v, want %v", err, transaction.ErrAlreadyAcked)
	}
	state, err := node.Streams.ConsumerInfo(info.Stream, info.Consumer)
	if err != nil {
		t.Fatal(err)
	}
	if state.NumAckPending != 1 {
		t.Errorf("got %d unacked messages, want 1", state.NumAckPending)
	}
}
