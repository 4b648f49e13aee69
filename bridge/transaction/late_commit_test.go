package transaction_test

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestRecordIsNotSentOnOutdatedCheck holds a COMMIT up between the check of its ack and its record, until another node
// has committed the same message.
func TestRecordIsNotSentOnOutdatedCheck(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		node, other := bridgetest.NewExternalNode(t, srv, nil), bridgetest.NewExternalNode(t, srv, nil)
		d := stream.Delivery{Reply: fetchJob(t, node)}
		log, result := node.NewRedoLog(&bridgetest.LogBuffer{}), make(chan error, 1)
		resume := log.HoldRecords()
		go func() {
			result <- bridgetest.CommitWithRecord(log, newJobResult(node, d))
		}()
		time.Sleep(node.Broker.AckWait()/2 + time.Second)
		err := bridgetest.CommitWithRecord(other.NewRedoLog(&bridgetest.LogBuffer{}), newJobResult(other, stream.Delivery{Reply: d.Reply, Redelivered: true}))
		resume()
		if lateErr := bridgetest.AwaitResult(t, "Commit", result); err != nil || lateErr == nil {
			t.Errorf("got %v, and %v for the late COMMIT; want only that one to fail", err, lateErr)
		}
		time.Sleep(time.Minute) // Recovery would apply a record that was stored after all.
		other.RestartRedoLog()
		if got := node.QueueLength("out"); got != 1 {
			t.Errorf("got %d outputs, want 1", got)
		}
	})
}

// TestRedeliveryDuringLateAckIsRejected lets a consumer confirm the ack of a COMMIT after half the ack wait, while its
// stream keeps the message, as one without a leader does. The COMMIT has stored no claim, because it began in time.
func TestRedeliveryDuringLateAckIsRejected(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		node := bridgetest.NewExternalNode(t, srv, nil)
		d := stream.Delivery{Reply: strings.Replace(fetchJob(t, node), "."+stream.DurableName+".", ".late.", 1)}
		confirmsAt := time.Now().Add(node.Broker.AckWait()/2 + time.Second)
		_, err := node.Conn.Subscribe(d.Reply, func(ack *nats.Msg) {
			time.Sleep(time.Until(confirmsAt))
			_ = ack.Respond(nil) // After an error, the COMMIT times out.
		})
		if err = errors.Join(err, node.Conn.Flush()); err != nil {
			t.Fatal(err)
		}
		log := node.NewRedoLog(&bridgetest.LogBuffer{})
		await := commitAsync(t, log, newJobResult(node, d))
		d.Redelivered = true
		tx := newJobResult(node, d)

		time.Sleep(node.Broker.AckWait() / 2)
		if err := bridgetest.CommitWithRecord(log, tx); !errors.Is(err, transaction.ErrAlreadyAcked) {
			t.Errorf("on the same node: got %v, want %v", err, transaction.ErrAlreadyAcked)
		}
		await()
		log.Stop() // This deletes the record.
		other := bridgetest.NewExternalNode(t, srv, nil)
		if err := bridgetest.CommitWithRecord(other.NewRedoLog(&bridgetest.LogBuffer{}), tx); !errors.Is(err, transaction.ErrAlreadyAcked) {
			t.Errorf("on another node: got %v, want %v", err, transaction.ErrAlreadyAcked)
		}
		if inputs, outputs := node.QueueLength("in"), node.QueueLength("out"); inputs != 0 || outputs != 1 {
			t.Errorf("got %d inputs and %d outputs, want 0 and 1", inputs, outputs)
		}
	})
}

// TestOutdatedReplicaHidesNoRecord commits a redelivered message right after a partition. Until the redo stream has a
// leader, a replica responds that lacks the record which has consumed the message.
func TestOutdatedReplicaHidesNoRecord(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		node := bridgetest.NewExternalNode(t, srv, nil)
		d := stream.Delivery{Reply: fetchJob(t, node)}
		commitWithoutAck(node.Node, node.NewSingleSend("/queue/out"), d)
		log := node.NewRedoLog(&bridgetest.LogBuffer{})
		info, err := node.Streams.StreamInfo(t.Context(), transaction.StreamName)
		if err != nil {
			t.Fatal(err)
		}
		info.State = jetstream.StreamState{}
		info.Cluster = &jetstream.ClusterInfo{Name: "leaderless"}
		outdated, _ := json.Marshal(info) // It has been decoded from JSON.
		subject := "$JS.API.STREAM.INFO." + transaction.StreamName
		_, err = node.Conn.Subscribe("replica", func(m *nats.Msg) { _ = m.Respond(outdated) })
		if err = errors.Join(err, node.Conn.Flush(), srv.GlobalAccount().AddMapping(subject, "replica")); err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, func() { srv.GlobalAccount().RemoveMapping(subject) })

		d.Redelivered = true
		if err := bridgetest.CommitWithRecord(log, newJobResult(node, d)); !errors.Is(err, transaction.ErrAlreadyAcked) {
			t.Errorf("got %v, want %v", err, transaction.ErrAlreadyAcked)
		}
		if got := node.QueueLength("out"); got != 1 {
			t.Errorf("got %d outputs, want 1", got)
		}
	})
}

// fetchJob sends a message to /queue/in, and returns the ack subject of its delivery.
func fetchJob(t *testing.T, node *bridgetest.ExternalNode) string {
	t.Helper()
	node.MustSend("/queue/in", "job")
	consumer, err := node.JS.Consumer(t.Context(), queue.StreamName("in"), stream.DurableName)
	if err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next()
	if err != nil {
		t.Fatal(err)
	}
	return m.Reply()
}

// newJobResult returns a transaction that acks d, and sends a message to /queue/out.
func newJobResult(node *bridgetest.ExternalNode, d stream.Delivery) transaction.Transaction {
	return transaction.Transaction{Sends: node.NewSingleSend("/queue/out"), Acks: []stream.Delivery{d}, OldestDeliveryAt: time.Now()}
}
