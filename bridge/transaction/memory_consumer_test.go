package transaction_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// newForgottenAck returns a transaction whose ack is confirmed, but leaves the message in /queue/in. The node takes
// that queue for a replicated one. Real restarts are in TestCrashOfAllServersWhileHeld in test/external.
func newForgottenAck(t *testing.T) (*bridgetest.ExternalNode, jetstream.Consumer, transaction.Transaction) {
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	reply := strings.Replace(fetchJob(t, node), "."+stream.DurableName+".", ".forgetful.", 1)
	st, _, err := node.Queues.StreamForSend(node.Route("/queue/in", router.Send), "", nil)
	if err != nil {
		t.Fatal(err)
	}
	info, err := node.Streams.StreamInfo(t.Context(), st.Name)
	if err != nil {
		t.Fatal(err)
	}
	info.Config.Replicas = 3
	st.MarkExists(info)
	consumer, err := node.JS.Consumer(t.Context(), st.Name, stream.DurableName)
	if err != nil {
		t.Fatal(err)
	}
	_, err = node.Conn.Subscribe(reply, func(ack *nats.Msg) { _ = ack.Respond(nil) })
	if err = errors.Join(err, node.Conn.Flush()); err != nil {
		t.Fatal(err)
	}
	tx := transaction.Transaction{Acks: []stream.Delivery{{Reply: reply}}, OldestDeliveryAt: time.Now(), Sends: node.NewSingleSend("/queue/out")}
	return node, consumer, tx
}

func TestClaimRejectsSecondCommit(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		first, second []string
		isFullOfIDs   bool
		want          error
	}{
		"no IDs":          {nil, nil, false, transaction.ErrAlreadyAcked},
		"no room for IDs": {nil, nil, true, transaction.ErrAlreadyAcked},
		"different IDs":   {[]string{"a"}, []string{"b"}, false, transaction.ErrAlreadyAcked},
		"retry":           {[]string{"a"}, []string{"a"}, false, stream.ErrDuplicate},
	} {
		t.Run(name, func(t *testing.T) {
			node, _, tx := newForgottenAck(t)
			log := node.NewRedoLog(&bridgetest.LogBuffer{})
			log.SetFullOfIDs(tt.isFullOfIDs)
			tx.Acks = append(tx.Acks, tx.Acks...) // A client can hold two deliveries of a message.
			tx.DedupIDs, tx.DedupIDRetention = tt.first, time.Minute
			if err := bridgetest.CommitWithRecord(log, tx); err != nil {
				t.Fatal(err)
			}
			tx.DedupIDs = tt.second
			if err := bridgetest.CommitWithRecord(log, tx); !errors.Is(err, tt.want) {
				t.Errorf("second COMMIT: got %v, want %v", err, tt.want)
			}
			if got := node.QueueLength("out"); got != 1 {
				t.Errorf("got %d results, want 1", got)
			}
		})
	}
}

// TestCleanupRepeatsForgottenAck replaces the consumer between a COMMIT and the deletion of its record.
func TestCleanupRepeatsForgottenAck(t *testing.T) {
	t.Parallel()
	node, consumer, tx := newForgottenAck(t)
	log := node.NewRedoLog(&bridgetest.LogBuffer{})
	if err := bridgetest.CommitWithRecord(log, tx); err != nil {
		t.Fatal(err)
	}
	if err := node.JS.DeleteConsumer(t.Context(), queue.StreamName("in"), stream.DurableName); err != nil {
		t.Fatal(err)
	}
	if _, err := node.JS.CreateConsumer(t.Context(), queue.StreamName("in"), consumer.CachedInfo().Config); err != nil {
		t.Fatal(err)
	}
	log.Stop()
	if got := node.QueueLength("in"); got != 0 {
		t.Errorf("%d acked messages have outlived their record", got)
	}
}
