package transaction_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// updateQueueStream creates a queue if necessary, and changes the configuration of its stream.
func updateQueueStream(node *bridgetest.Node, channel string, update func(*jetstream.StreamConfig)) {
	node.T.Helper()
	if err := node.Queues.Ensure(node.Route("/queue/"+channel, router.Send), ""); err != nil {
		node.T.Fatal(err)
	}
	cfg := queueStream(node, channel).CachedInfo().Config
	update(&cfg)
	if _, err := node.JS.UpdateStream(node.T.Context(), cfg); err != nil {
		node.T.Fatal(err)
	}
}

// limitToOneMessage lowers the limit of a queue without the node's knowledge.
func limitToOneMessage(node *bridgetest.Node, channel string) {
	node.T.Helper()
	updateQueueStream(node, channel, func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = 1 })
}

// makeUnavailable makes the publishes to a queue time out, as they do during an election.
func makeUnavailable(node *bridgetest.Node, channel string) {
	node.T.Helper()
	// With this subscriber, the node does not notice that the stream lacks a subject, and does not repair it.
	if _, err := node.Conn.SubscribeSync("stomp.>"); err != nil {
		node.T.Fatal(err)
	}
	updateQueueStream(node, channel, func(cfg *jetstream.StreamConfig) { cfg.Subjects = cfg.Subjects[1:] })
}

// commitToFullQueue commits a transaction that has to wait for the queue "x", and then makes room for it.
func commitToFullQueue(node *bridgetest.Node, sends []bridge.Send) {
	node.T.Helper()
	limitToOneMessage(node, "x")
	node.MustSend("/queue/x", "first")
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: sends})
	updateQueueStream(node, "x", func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = -1 })
}

// TestRecoveryFlagsMessagesAfterMarkerLoss removes the marker of a consumed part, as "nats stream purge" does. Recovery
// stores the part again, and must flag it.
func TestRecoveryFlagsMessagesAfterMarkerLoss(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	updateQueueStream(node, "x", func(cfg *jetstream.StreamConfig) { cfg.AllowBatchPublish = false })
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a")})
	expectQueueContent(node, "x", "a")
	if err := queueStream(node, "x").Purge(t.Context()); err != nil {
		t.Fatal(err)
	}
	node.RestartRedoLog()
	expectQueueContent(node, "x", "a!")
}

// TestCompletedPartReplacesItsProgressNote completes a waiting part and then removes its marker. Recovery must not rely
// on the note from the time when the part was waiting.
func TestCompletedPartReplacesItsProgressNote(t *testing.T) {
	t.Parallel()
	for name, allowsFastBatches := range map[string]bool{"fast batch": true, "atomic batch": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node := bridgetest.NewNode(t, nil)
			updateQueueStream(node, "x", func(cfg *jetstream.StreamConfig) { cfg.AllowBatchPublish = allowsFastBatches })
			commitToFullQueue(node, newSends(node, "/queue/x", "a"))
			node.RestartRedoLog()
			expectQueueContent(node, "x", "first", "a")
			if err := queueStream(node, "x").Purge(t.Context()); err != nil {
				t.Fatal(err)
			}
			node.RestartRedoLog()
			expectQueueContent(node, "x")
		})
	}
}

// TestRefusedDeletionKeepsMarkers checks that a queue that cannot be deleted keeps the markers that recovery needs.
func TestRefusedDeletionKeepsMarkers(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a")})
	expectQueueContent(node, "x", "a")
	node.MustSend("/queue/x", "later")
	poll.Equal(t, "messages", func() (got, want any) { return node.QueueLength("x"), uint64(1) })
	if err := node.Queues.Delete(node.Route("/queue/x", router.Send)); !errors.Is(err, queue.ErrInUse) {
		t.Fatalf("got %v, want %v", err, queue.ErrInUse)
	}
	node.RestartRedoLog()
	expectQueueContent(node, "x", "later")
}

// TestFastBatchThatReachesNoStreamIsNotLost commits while the stream lacks the queue's subject, as it does while
// another node tries to delete the queue. A wildcard subscriber keeps NATS from reporting that, so only the marker gets
// a response.
func TestFastBatchThatReachesNoStreamIsNotLost(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	if _, err := node.Conn.SubscribeSync("stomp.>"); err != nil {
		t.Fatal(err)
	}
	var subjects []string
	updateQueueStream(node, "x", func(cfg *jetstream.StreamConfig) { subjects, cfg.Subjects = cfg.Subjects, cfg.Subjects[1:] })
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b")})
	updateQueueStream(node, "x", func(cfg *jetstream.StreamConfig) { cfg.Subjects = subjects })
	node.RestartRedoLog()
	expectQueueContent(node, "x", "a!", "b!")
}

// TestMessageExpiresWhileItWaits checks that the time in a waiting transaction counts towards a message's lifetime.
func TestMessageExpiresWhileItWaits(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		const ttl = 200 * time.Millisecond
		commitToFullQueue(node, []bridge.Send{
			node.NewSend("/queue/x", "expired", bridge.SendOptions{TTL: ttl}),
			node.NewSend("/queue/x", "kept", bridge.SendOptions{TTL: time.Hour}),
		})
		time.Sleep(ttl)
		node.RestartRedoLog()
		expectQueueContent(node, "x", "first", "kept")
	})
}

// TestRecoveryFlagsRepeatedTopicMessages interrupts a transaction after its message to a stored topic was published.
// Recovery publishes the message again, and STOMP subscribers must see that it may be a duplicate.
func TestRecoveryFlagsRepeatedTopicMessages(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.StoredTopics = []string{"kept"} })
	sub := node.SubscribeNative("kept")
	node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/topic/kept", "a")})
	if _, err := node.Broker.PurgeSubject(t.Context(), redoStreamName, "_natstomp.redo.*.*.part0"); err != nil {
		t.Fatal(err)
	}
	node.RestartRedoLog()
	for copyNumber := range 2 {
		m, err := sub.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		for _, meta := range []*message.Metadata{{}, {Sequence: 1}, {Sequence: 1, Redelivered: copyNumber > 0}} {
			tail := string(message.AppendFrameTail(nil, &message.DeliveryOptions{Version: frame.V12}, "/topic/kept", m, meta))
			if strings.Count(tail, "redelivered:true") != copyNumber {
				t.Errorf("copy %d with metadata %+v is delivered as %q", copyNumber, meta, tail)
			}
		}
	}
}

// TestRecordStoresSharedBodyOnce checks the record of a composite SEND, whose messages all have the same body.
func TestRecordStoresSharedBodyOnce(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	body := strings.Repeat("b", 10_000)
	sends := []bridge.Send{node.NewSend("/queue/a", body, bridge.SendOptions{}), node.NewSend("/queue/x", "", bridge.SendOptions{})}
	sends[1].Body = sends[0].Body
	commitToFullQueue(node, append(sends, newSends(node, "/queue/x", "", "other")...))
	if info, err := node.Streams.StreamInfo(t.Context(), redoStreamName); err != nil || info.State.Bytes >= uint64(2*len(body)) {
		t.Errorf("got %+v, %v, want one copy of the body", info.State, err)
	}
	node.RestartRedoLog()
	expectQueueContent(node, "x", "first", body, "", "other")
}

// hookedConn is a connection to NATS that calls onRead with the data that it has read, before it returns that data.
type hookedConn struct {
	provider nats.InProcessConnProvider
	onRead   func([]byte)
	net.Conn
}

// InProcessConn implements nats.InProcessConnProvider.
func (h hookedConn) InProcessConn() (_ net.Conn, err error) {
	h.Conn, err = h.provider.InProcessConn()
	return &h, err
}

func (h hookedConn) Read(p []byte) (int, error) {
	n, err := h.Conn.Read(p)
	h.onRead(p[:n])
	return n, err
}

// recordPubAck is how the PubAck of a redo record starts.
const recordPubAck = `{"stream":"natstomp_redo","seq"`

// newStallingNode starts a node that stops reading responses at the first one that contains text. It then closes
// isStalled, and continues when resume is called.
func newStallingNode(t *testing.T, srv *server.Server, text string) (node *bridgetest.Node, isStalled <-chan struct{}, resume func()) {
	t.Helper()
	var wasStalled atomic.Bool
	stalled, resumed := make(chan struct{}), make(chan struct{})
	nc, _ := natstest.Connect(t, "", nats.InProcessServer(srv))
	dataConn, _ := natstest.Connect(t, "", nats.InProcessServer(hookedConn{provider: srv, onRead: func(data []byte) {
		if bytes.Contains(data, []byte(text)) && !wasStalled.Swap(true) {
			close(stalled)
			<-resumed
		}
	}}))
	const publishTimeout = 2 * time.Minute // Longer than any stall, because a paused process notices no timeout.
	b := bridgetest.InProcessBroker(t, srv)
	var err error
	if b.DataConn, err = broker.NewConn(dataConn, publishTimeout); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(b.DataConn.Close)
	node = bridgetest.StartBridge(t, nc, b, func(cfg *bridge.Config) { cfg.PublishTimeout = publishTimeout })
	return node, stalled, sync.OnceFunc(func() { close(resumed) })
}

// commitAsync commits a transaction in the background. The returned function waits for it, and expects success.
func commitAsync(t *testing.T, log *transaction.Log, tx transaction.Transaction) (await func()) {
	result := make(chan error, 1)
	go func() { result <- bridgetest.CommitWithRecord(log, tx) }()
	return func() {
		t.Helper()
		if err := bridgetest.AwaitResult(t, "Commit", result); err != nil {
			t.Error(err)
		}
	}
}

// TestRecordThatAnotherNodeRecoveredIsNotAppliedAgain delays the PubAck of a record, as a slow disk does, for so long
// that another node applies the record first.
func TestRecordThatAnotherNodeRecoveredIsNotAppliedAgain(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		expectOneCopyAfterStall(t, func(other *bridgetest.Node) {
			time.Sleep(4500 * time.Millisecond) // No node recovers a younger record of another node.
			other.RestartRedoLog()
		})
	})
}

// TestPausedNodeDoesNotApplyCompletedRecord pauses a node after it has written a record. Another node completes the
// transaction, and deletes the record and the markers before the first node continues.
func TestPausedNodeDoesNotApplyCompletedRecord(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		expectOneCopyAfterStall(t, func(other *bridgetest.Node) {
			time.Sleep(31 * time.Second) // A running node keeps the markers for a minute.
			other.RestartRedoLog().Stop()
		})
	})
}

// expectOneCopyAfterStall commits a transaction on a node that stalls after it has written the record. It calls
// duringStall with a second node, and then checks that each message was stored once.
func expectOneCopyAfterStall(t *testing.T, duringStall func(other *bridgetest.Node)) {
	srv := bridgetest.StartNATS(t)
	other := bridgetest.NewNodeOnServer(t, srv, nil)
	node, isStalled, resume := newStallingNode(t, srv, recordPubAck)
	defer resume()
	await := commitAsync(t, node.NewRedoLog(&bridgetest.LogBuffer{}), transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b")})
	<-isStalled
	duringStall(other)
	resume()
	await()
	if got := node.QueueLength("x"); got != 2 {
		t.Errorf("got %d messages, want 2", got)
	}
}

// TestTransactionLimitsItsAtomicBatches checks that a transaction over many queues does not start all of its atomic
// batches at once, which would stall the server.
func TestTransactionLimitsItsAtomicBatches(t *testing.T) {
	t.Parallel()
	node, isStalled, resume := newStallingNode(t, bridgetest.StartNATS(t), `"batch":"`)
	defer resume()
	const queueCount, maxBatches = 12, 8
	var tx transaction.Transaction
	for i := range queueCount {
		updateQueueStream(node, fmt.Sprint("q", i), func(cfg *jetstream.StreamConfig) { cfg.AllowBatchPublish = false })
		tx.Sends = append(tx.Sends, newSends(node, fmt.Sprint("/queue/q", i), "a")...)
	}
	sub := node.SubscribeNative("stomp.queue.*")
	await := commitAsync(t, node.NewRedoLog(&bridgetest.LogBuffer{}), tx)
	<-isStalled
	poll.Equal(t, "batches", func() (got, want any) { count, _, _ := sub.Pending(); return count, maxBatches })
	resume()
	await()
	for i := range queueCount {
		if got := node.QueueLength(fmt.Sprint("q", i)); got != 1 {
			t.Errorf("queue %d has %d messages, want 1", i, got)
		}
	}
}

// TestRecoveryBehindLargeBacklog recovers an interrupted fast batch in a queue that has since received more messages
// than recovery can search within its timeout.
func TestRecoveryBehindLargeBacklog(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		node := bridgetest.NewNodeOnServer(t, srv, nil)
		node.CommitAndKeepRedoRecord(transaction.Transaction{Sends: newSends(node, "/queue/x", "a", "b")})
		const lastMessageSequence, markerSequence, backlogCount = 2, 3, 100
		for _, sequence := range []uint64{lastMessageSequence, markerSequence} {
			if err := queueStream(node, "x").DeleteMsg(t.Context(), sequence); err != nil {
				t.Fatal(err)
			}
		}
		for range backlogCount {
			node.MustSend("/queue/x", "later")
		}
		node.Broker = bridgetest.InProcessBroker(t, hookedConn{provider: srv, onRead: func(data []byte) {
			if bytes.Contains(data, []byte("later")) {
				time.Sleep(2 * poll.Timeout / backlogCount)
			}
		}})
		node.RestartRedoLog()
		if got := node.QueueLength("x"); got != backlogCount+2 {
			t.Errorf("got %d messages, want %d", got, backlogCount+2)
		}
	})
}
