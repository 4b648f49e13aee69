package transaction_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

const redoStreamName = "natstomp_redo"

// commitWithoutAck commits a transaction as if the node had crashed before acking d. The redo record remains, and the
// message stays unacked. To lose the ack, it inserts extra tokens into the ack subject, so that JetStream does not
// receive the ack.
func commitWithoutAck(node *bridgetest.Node, sends []bridge.Send, d stream.Delivery) {
	node.T.Helper()
	d.Reply = strings.Replace(d.Reply, "$JS.ACK.", "$JS.ACK.elsewhere.none.", 1)
	r := transaction.New(transaction.Config{Broker: node.Broker, Bridge: node.Bridge, Router: node.Router, Logger: (&bridgetest.LogBuffer{}).Logger(), ApplyTimeout: time.Millisecond})
	node.T.Cleanup(r.Stop)
	if err := bridgetest.CommitWithRecord(r, transaction.Transaction{Sends: sends, Acks: []stream.Delivery{d}, OldestDeliveryAt: time.Now()}); err != nil {
		node.T.Fatal(err)
	}
}

// TestRedeliveredInputOfUnfinishedRecordIsRejected checks that a message acked in a transaction (an input) is not
// processed twice. A node crashes after writing the redo record, and the message is redelivered before any node has
// applied the record.
func TestRedeliveredInputOfUnfinishedRecordIsRejected(t *testing.T) {
	t.Parallel()
	for name, processAgain := range map[string]func(*bridgetest.Node, stream.Delivery) error{
		"COMMIT": func(node *bridgetest.Node, d stream.Delivery) error {
			return bridgetest.CommitWithRecord(node.NewRedoLog(&bridgetest.LogBuffer{}), transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: []stream.Delivery{d}, OldestDeliveryAt: time.Now()})
		},
		"dead letter": func(node *bridgetest.Node, d stream.Delivery) error {
			done := make(chan error, 1)
			node.NewRedoLog(&bridgetest.LogBuffer{}).MoveToDLQ(transaction.DeadLetter{Delivery: d, SourceRoute: node.Route("/queue/in", router.Subscribe), Done: func(err error) { done <- err }})
			return bridgetest.AwaitResult(node.T, "MoveToDLQ", done)
		},
	} {
		t.Run(name, func(t *testing.T) {
			node := bridgetest.NewNode(t, nil)
			node.MustSend("/queue/in", "job", "next")
			consumer := bridgetest.NewConsumer(1)
			defer node.AckAllAndStop(node.Subscribe("/queue/in", consumer), consumer)
			consumer.ExpectBodies(t, "job")
			firstDelivery := consumer.Unacked[0]
			commitWithoutAck(node, node.NewSingleSend("/queue/out"), firstDelivery)
			redelivery := firstDelivery
			redelivery.Redelivered = true
			if err := processAgain(node, redelivery); !errors.Is(err, transaction.ErrAlreadyAcked) {
				t.Errorf("got %v, want %v", err, transaction.ErrAlreadyAcked)
			}
			poll.Equal(t, "inputs left", func() (got, want any) { return node.QueueLength("in"), uint64(1) })
			node.RestartRedoLog()
			if outQueueLength, deadLetterCount := node.QueueLength("out"), node.QueueLength("dlq.in"); outQueueLength != 1 || deadLetterCount != 0 {
				t.Errorf("got %d outputs and %d dead letters of one input, want 1 and 0", outQueueLength, deadLetterCount)
			}
		})
	}
}

// TestRedeliveryAfterLateCommitIsRejected commits a message that was redelivered during a pause of a single node. The
// other copy belongs to a subscription that began after the pause, so its ack is not overdue.
func TestRedeliveryAfterLateCommitIsRejected(t *testing.T) {
	t.Parallel()
	node, c := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(1)
	node.MustSend("/queue/in", "job")
	log := node.RestartRedoLog()
	defer node.AckAllAndStop(node.Subscribe("/queue/in", c), c)
	c.ExpectBodies(t, "job")
	tx := transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: c.TakeUnacked(), OldestDeliveryAt: time.Now(), IsAckOverdue: true}
	if err := bridgetest.CommitWithRecord(log, tx); err != nil {
		t.Fatal(err)
	}
	poll.Equal(t, "inputs left", func() (got, want any) { return node.QueueLength("in"), uint64(0) })
	tx.Acks[0].Redelivered, tx.IsAckOverdue = true, false
	if err := bridgetest.CommitWithRecord(log, tx); !errors.Is(err, transaction.ErrAlreadyAcked) {
		t.Errorf("got %v, want %v", err, transaction.ErrAlreadyAcked)
	}
}

// TestDurableInputIsConsumedOnce commits each message of a durable subscription twice. The newer message comes first,
// so the subscription's ack floor does not reveal that it is acked.
func TestDurableInputIsConsumedOnce(t *testing.T) {
	t.Parallel()
	node, c := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(2)
	defer node.AckAllAndStop(node.SubscribeDurable("/topic/in", storedtopic.DurableID{Name: "d"}, nil, c), c)
	node.MustSend("/topic/in", "1", "2")
	c.ExpectBodies(t, "1", "2")
	log, unacked := node.NewRedoLog(&bridgetest.LogBuffer{}), c.TakeUnacked()
	for _, d := range []stream.Delivery{unacked[1], unacked[0]} {
		for _, want := range []error{nil, transaction.ErrAlreadyAcked} {
			tx := transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: []stream.Delivery{d}, OldestDeliveryAt: time.Now(), IsAckOverdue: true}
			if err := bridgetest.CommitWithRecord(log, tx); !errors.Is(err, want) {
				t.Errorf("message %d: got %v, want %v", d.Sequence, err, want)
			}
		}
	}
}

// TestMessageRejectedTwiceIsDeadLetteredOnce queues two deliveries of one message while an earlier move is running.
func TestMessageRejectedTwiceIsDeadLetteredOnce(t *testing.T) {
	t.Parallel()
	node, c := bridgetest.NewNode(t, nil), bridgetest.NewConsumer(2)
	node.MustSend("/queue/in", "earlier", "job")
	defer node.AckAllAndStop(node.Subscribe("/queue/in", c), c)
	c.ExpectBodies(t, "earlier", "job")
	log, unacked, route := node.NewRedoLog(&bridgetest.LogBuffer{}), c.TakeUnacked(), node.Route("/queue/in", router.Subscribe)
	redelivery, done := unacked[1], make(chan error, 1)
	redelivery.Redelivered = true
	log.MoveToDLQ(transaction.DeadLetter{Delivery: unacked[0], SourceRoute: route, Done: func(error) {
		log.MoveToDLQ(transaction.DeadLetter{Delivery: unacked[1], SourceRoute: route, Done: func(error) {}})
		log.MoveToDLQ(transaction.DeadLetter{Delivery: redelivery, SourceRoute: route, Done: func(err error) { done <- err }})
	}})
	if err := bridgetest.AwaitResult(t, "MoveToDLQ", done); err != nil && !errors.Is(err, transaction.ErrAlreadyAcked) {
		t.Fatal(err)
	}
	if got := node.QueueLength("dlq.in"); got != 2 {
		t.Errorf("got %d dead letters of two messages", got)
	}
}

// TestFirstDeliveryIsNotDeadLetteredAfterAck rejects a message that another node's client has acked, because it was
// redelivered while this node was cut off.
func TestFirstDeliveryIsNotDeadLetteredAfterAck(t *testing.T) {
	t.Parallel()
	node, c := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil), bridgetest.NewConsumer(1)
	defer node.AckAllAndStop(node.SubscribeDurable("/topic/in", storedtopic.DurableID{Name: "d"}, nil, c), c)
	node.MustSend("/topic/in", "job")
	c.ExpectBodies(t, "job")
	unacked, done := c.TakeUnacked(), make(chan error, 1)
	node.Streams.AckWithConfirmation(unacked, func(err error) { done <- err })
	bridgetest.ExpectSuccesses(t, done, 1)
	route := node.Route("/topic/in", router.Subscribe)
	node.NewRedoLog(&bridgetest.LogBuffer{}).MoveToDLQ(transaction.DeadLetter{Delivery: unacked[0], SourceRoute: route, Done: func(err error) { done <- err }})
	if err := bridgetest.AwaitResult(t, "MoveToDLQ", done); !errors.Is(err, transaction.ErrAlreadyAcked) {
		t.Errorf("got %v, want %v", err, transaction.ErrAlreadyAcked)
	}
}

// TestSimultaneousDeadLettersAreFlagged lets two nodes move the same messages. Only one copy may be unflagged.
func TestSimultaneousDeadLettersAreFlagged(t *testing.T) {
	t.Parallel()
	const count = 20
	node, c := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil), bridgetest.NewConsumer(count)
	defer node.AckAllAndStop(node.Subscribe("/queue/in", c), c)
	logs := []*transaction.Log{node.NewRedoLog(&bridgetest.LogBuffer{}), node.NewRedoLog(&bridgetest.LogBuffer{})}
	route, done := node.Route("/queue/in", router.Subscribe), make(chan error, len(logs))
	for i := range count {
		node.MustSend("/queue/in", strconv.Itoa(i))
		c.ExpectBodies(t, strconv.Itoa(i))
	}
	for _, d := range c.TakeUnacked() {
		for _, log := range logs {
			log.MoveToDLQ(transaction.DeadLetter{Delivery: d, SourceRoute: route, Done: func(err error) { done <- err }})
		}
		for range logs {
			if err := bridgetest.AwaitResult(t, "MoveToDLQ", done); err != nil && !errors.Is(err, transaction.ErrAlreadyAcked) {
				t.Fatal(err)
			}
		}
	}
	storedCount, unflaggedCount := node.QueueLength("dlq.in"), 0
	reader := bridgetest.NewConsumer(2 * count)
	defer node.AckAllAndStop(node.Subscribe("/queue/dlq/in", reader), reader)
	for range storedCount {
		if headers, _ := reader.NextMessage(t); !strings.Contains(headers, "redelivered:true") {
			unflaggedCount++
		}
	}
	if unflaggedCount != count {
		t.Errorf("got %d unflagged dead letters, want %d", unflaggedCount, count)
	}
}

// TestSlowSweepSkipsMovedMessages commits the first deliveries of messages that another node has moved meanwhile.
func TestSlowSweepSkipsMovedMessages(t *testing.T) {
	t.Parallel()
	node, c := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil), bridgetest.NewConsumer(3)
	defer node.AckAllAndStop(node.Subscribe("/queue/in", c), c)
	node.MustSend("/queue/in", "0", "1", "2")
	c.ExpectBodies(t, "0", "1", "2")
	deliveries := c.TakeUnacked()
	for _, sweep := range []struct{ fetched, wantMoved int }{{2, 2}, {3, 1}} {
		tx := transaction.Transaction{Acks: deliveries[:sweep.fetched], OldestDeliveryAt: time.Now()}
		for range tx.Acks {
			tx.Sends = append(tx.Sends, bridge.Send{Route: node.Route("/queue/out", router.Send), StoredHeaders: map[string][]string{}})
		}
		if moved, _, err := transaction.CommitMove(node.NewRedoLog(&bridgetest.LogBuffer{}), "in", tx); moved != sweep.wantMoved || err != nil {
			t.Errorf("moved %d of %d messages (%v), want %d", moved, sweep.fetched, err, sweep.wantMoved)
		}
	}
}

// TestRedeliveredInputWithoutRecordIsAccepted checks that a transaction can ack a redelivered message while there are
// redo records that ack other messages.
func TestRedeliveredInputWithoutRecordIsAccepted(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/in", "job", "next")
	consumer := bridgetest.NewConsumer(1)
	sub := node.Subscribe("/queue/in", consumer)
	defer node.AckAllAndStop(sub, consumer)
	consumer.ExpectBodies(t, "job")
	commitWithoutAck(node, node.NewSingleSend("/queue/out"), consumer.TakeUnacked()[0])
	sub.Wake()
	consumer.ExpectBodies(t, "next")
	if err := node.Streams.Requeue(consumer.TakeUnacked()); err != nil {
		t.Fatal(err)
	}
	sub.Wake()
	consumer.ExpectBodies(t, "next")
	if !consumer.Unacked[0].Redelivered {
		t.Fatalf("got %+v, want it redelivered", consumer.Unacked[0])
	}
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: consumer.TakeUnacked()})
}

// TestExpiredInputIsAccepted checks that a transaction can ack a redelivered message that was removed from the queue
// during processing. The commit must succeed because no other transaction has acked the message.
func TestExpiredInputIsAccepted(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.MustSend("/queue/in", "job")
	r, c := node.RestartRedoLog(), bridgetest.NewConsumer(1)
	defer node.AckAllAndStop(node.Subscribe("/queue/in", c), c)
	c.ExpectBodies(t, "job")
	if _, err := node.Broker.PurgeSubject(t.Context(), queue.StreamName("in"), ">"); err != nil {
		t.Fatal(err)
	}
	unacked := c.TakeUnacked()
	unacked[0].Redelivered = true
	if err := bridgetest.CommitWithRecord(r, transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: unacked, OldestDeliveryAt: time.Now()}); err != nil || node.QueueLength("out") != 1 {
		t.Errorf("got %v and %d outputs, want one", err, node.QueueLength("out"))
	}
}

// rewindToSecondMessage makes the only durable subscription forget all deliveries but the first. A reset to the first
// message is unreliable, because nats-server replaces an empty state with the one on disk, which may be outdated.
func rewindToSecondMessage(node *bridgetest.Node) {
	node.T.Helper()
	ctx, cancel := context.WithTimeout(node.T.Context(), poll.Timeout)
	defer cancel()
	if _, err := node.JS.ResetConsumerToSequence(ctx, "STORE", node.StoreConsumerNames()[0], 2); err != nil {
		node.T.Fatal(err)
	}
}

// TestRedoAcksInputsThatTheConsumerForgot simulates a server crash in which a JetStream consumer forgets which messages
// it has delivered. Recovery must still ack the messages that a committed transaction acked, so that they are not
// delivered again.
func TestRedoAcksInputsThatTheConsumerForgot(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	id, c := storedtopic.DurableID{Name: "d"}, bridgetest.NewConsumer(100)
	sub := node.SubscribeDurable("/topic-store/in", id, &stream.StartPosition{Kind: stream.StartFirst}, c)
	var bodies []string
	for i := range 90 {
		bodies = append(bodies, strings.Repeat("x", i+1))
	}
	node.MustSend("/topic-store/in", bodies...)
	c.ExpectBodies(t, bodies...)
	unacked := c.TakeUnacked()
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: unacked[70:80]})
	node.AckAllAndStop(sub, c)
	rewindToSecondMessage(node)
	node.RestartRedoLog()
	c = bridgetest.NewConsumer(100)
	defer node.AckAllAndStop(node.SubscribeDurable("/topic-store/in", id, nil, c), c)
	c.ExpectBodies(t, append(bodies[1:70:70], bodies[80:]...)...)
}

// TestUnreachableInputKeepsItsRecord checks that a transaction's redo record remains if recovery cannot ack the message
// that the transaction consumed. A second transaction that acks the same message must be rejected. To make the ack
// fail, the test resets the JetStream consumer and limits it to one unacked message, so that it cannot deliver the
// message again.
func TestUnreachableInputKeepsItsRecord(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		id, c := storedtopic.DurableID{Name: "d"}, bridgetest.NewConsumer(3)
		sub := node.SubscribeDurable("/topic-store/in", id, &stream.StartPosition{Kind: stream.StartFirst}, c)
		node.MustSend("/topic-store/in", "1", "2", "3")
		c.ExpectBodies(t, "1", "2", "3")
		acksOfLastMessage := c.TakeUnacked()[2:]
		node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: acksOfLastMessage})
		node.AckAllAndStop(sub, c)
		durable, err := node.JS.Consumer(t.Context(), "STORE", node.StoreConsumerNames()[0])
		if err != nil {
			t.Fatal(err)
		}
		cfg := durable.CachedInfo().Config
		cfg.MaxAckPending = 1
		if _, err := node.JS.UpdateConsumer(t.Context(), "STORE", cfg); err != nil {
			t.Fatal(err)
		}
		rewindToSecondMessage(node)
		acksOfLastMessage[0].Redelivered = true
		r := node.RestartRedoLog()
		if err := bridgetest.CommitWithRecord(r, transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: acksOfLastMessage, OldestDeliveryAt: time.Now()}); !errors.Is(err, transaction.ErrAlreadyAcked) {
			t.Errorf("got %v, want %v", err, transaction.ErrAlreadyAcked)
		}
	})
}

// TestUnsyncedRecordDoesNotAckInput checks that a transaction's ack is not applied if its redo record could not be
// synced to disk. The record can still be read from the server, but recovery must not rely on it, because it may be
// gone after a restart.
func TestUnsyncedRecordDoesNotAckInput(t *testing.T) {
	t.Parallel()
	b, storeDir := brokertest.StartForSyncFault(t)
	node := bridgetest.StartBridge(t, b.WildcardConn.Conn, b, nil)
	node.MustSend("/queue/in", "job")
	consumer := bridgetest.NewConsumer(1)
	defer node.AckAllAndStop(node.Subscribe("/queue/in", consumer), consumer)
	consumer.ExpectBodies(t, "job")
	r := node.NewRedoLog(&bridgetest.LogBuffer{})
	if err := bridgetest.CommitWithRecord(r, transaction.Transaction{Sends: node.NewSingleSend("/queue/out")}); err != nil {
		t.Fatal(err)
	}
	// Simulate a disk error by adding a block file that is a symlink to the null device. Calling fsync on that file
	// fails.
	if err := os.Symlink(os.DevNull, brokertest.UnusedBlockFile(storeDir, redoStreamName)); err != nil {
		t.Fatal(err)
	}
	err := bridgetest.CommitWithRecord(r, transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: consumer.TakeUnacked(), OldestDeliveryAt: time.Now()})
	// Commit must fail with ErrStoreUnavailable. If it has written a redo record, the error must also wrap
	// ErrCommitInDoubt. Commit writes no record if the background disk sync has already failed.
	if wasRedoRecordWritten := node.StreamMessageCount(redoStreamName) > 1; !errors.Is(err, broker.ErrStoreUnavailable) || wasRedoRecordWritten && !errors.Is(err, transaction.ErrCommitInDoubt) {
		t.Errorf("got %v, want %v for %v", err, transaction.ErrCommitInDoubt, broker.ErrStoreUnavailable)
	}
	if err := r.Start(t.Context()); !errors.Is(err, broker.ErrStoreUnavailable) || node.QueueLength("in") != 1 {
		t.Errorf("recovering the records: got %v and %d inputs left, want %v and 1", err, node.QueueLength("in"), broker.ErrStoreUnavailable)
	}
}

// TestAgedOutOutputIsNotStoredAgain checks that recovery does not repeat a transaction's SEND after the message has
// reached the queue's maximum age. By then JetStream has also removed the internal message that would identify a second
// copy as a duplicate.
func TestAgedOutOutputIsNotStoredAgain(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, func(cfg *bridge.Config) {
			cfg.QueueSettings = func(string) queue.Settings { return queue.Settings{MaxAge: time.Second} }
		})
		node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: node.NewSingleSend("/queue/brief")})
		streamName := queue.StreamName("brief")
		poll.Equal(t, "message and marker", func() (got, want any) { return node.StreamMessageCount(streamName), uint64(0) })
		node.RestartRedoLog()
		if info, err := node.Streams.StreamInfo(t.Context(), streamName); err != nil || info.State.LastSeq != 2 {
			t.Errorf("got %+v, %v, want nothing stored after the message and its marker", info, err)
		}
	})
}

// TestTransactionIDsLeaveSpaceForRecords fills the part of the redo stream that is available for remembering
// transaction ids. A further transaction with an id must fail. A transaction without an id, as used for dead-lettering,
// must still succeed.
func TestTransactionIDsLeaveSpaceForRecords(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	transactionWithID := func(id string) transaction.Transaction {
		return transaction.Transaction{DedupIDs: []string{id}, DedupIDRetention: time.Hour, Sends: node.NewSingleSend("/queue/out")}
	}
	for _, id := range strings.Split("abcdefghijklmnop", "") {
		node.CommitAndKeepRedoRecord(transactionWithID(id))
	}
	info, err := node.Streams.StreamInfo(t.Context(), redoStreamName)
	if err != nil {
		t.Fatal(err)
	}
	info.Config.MaxBytes = int64(info.State.Bytes) * 3 / 2
	if _, err := node.JS.UpdateStream(t.Context(), info.Config); err != nil {
		t.Fatal(err)
	}
	r := node.RestartRedoLog()
	if err := bridgetest.CommitWithRecord(r, transactionWithID("more")); !errors.Is(err, transaction.ErrTooManyIDs) {
		t.Errorf("a transaction with an id: got %v, want %v", err, transaction.ErrTooManyIDs)
	}
	if err := bridgetest.CommitWithRecord(r, transaction.Transaction{Sends: node.NewSingleSend("/queue/out")}); err != nil {
		t.Errorf("a transaction without an id: %v", err)
	}
	if got := node.QueueLength("out"); got != 17 {
		t.Errorf("got %d messages, want 17", got)
	}
}

// TestElectionLookupFails checks that a failed lookup counts as "no election" only if the consumer is gone.
func TestElectionLookupFails(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	node.MustSend("/queue/in", "job")
	log := node.NewRedoLog(&bridgetest.LogBuffer{})
	expectError := func(channel, consumer string, want error) {
		t.Helper()
		oldMessage := stream.Delivery{Reply: fmt.Sprintf("$JS.ACK.%s.%s.1.1.1.1.0", queue.StreamName(channel), consumer)}
		if _, err := transaction.LatestElection(log, []stream.Delivery{oldMessage}); !errors.Is(err, want) {
			t.Errorf("queue %s, consumer %s: got %v, want %v", channel, consumer, err, want)
		}
	}
	expectError("in", stream.DurableName, nil)
	expectError("in", "deleted", nil)
	expectError("deleted", stream.DurableName, nil)
	node.Streams.AbortPendingOperations()
	expectError("in", stream.DurableName, stream.ErrStopped)
}
