package connector_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/internal/backend"
)

// receiverSpy is a backend that reports the receiver of each queue subscription.
type receiverSpy struct {
	backend.Backend
	receivers chan stream.Receiver
}

func (b receiverSpy) SubscribeQueue(req queue.SubscribeRequest) (backend.Pull, error) {
	b.receivers <- req.Receiver
	return b.Backend.SubscribeQueue(req)
}

// TestNoAckTimeout checks that with the profile activemq, a job stays with its worker while the connection is open.
func TestNoAckTimeout(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(cfg *connector.Config) { cfg.Queues = connector.ActiveMQProfile().Queues }, func(t *testing.T, srv *node) {
		receivers := make(chan stream.Receiver, 2)
		srv.WrapBackend(func(b backend.Backend) backend.Backend { return receiverSpy{b, receivers} })
		worker, otherWorker := srv.dial(), srv.dial()
		worker.subscribe("/queue/jobs", "client-individual", "activemq.prefetchSize", "1")
		otherWorker.sendConfirmed("/queue/jobs", []byte("long"))
		job := worker.ExpectMessage("long")
		otherWorker.subscribe("/queue/jobs", "client-individual")
		time.Sleep(time.Minute) // This is longer than the ack wait of JetStream.
		// Sleeping for a day would take too much CPU time.
		if held, _ := (<-receivers).CheckAckTimeouts(time.Now().Add(25 * time.Hour)); len(held) != 1 {
			t.Error("the job has timed out after 25 hours")
		}
		worker.SendWithReceipt("ACK", "id", job.Get("ack"))
		otherWorker.ExpectIdle()
		if got := srv.LateAckCount(); got != 0 {
			t.Errorf("got %d late ACKs, want 0", got)
		}
	})
}

// TestLargestBodyOfProfiles sends a body of the largest size that the profiles allow to a queue and a topic at once.
func TestLargestBodyOfProfiles(t *testing.T) {
	// This test does not run in parallel, because it would slow down other tests.
	limits := connector.RabbitMQProfile().Limits
	srv := startNode(t, func(cfg *connector.Config) { cfg.Limits = limits })
	producer, consumer := srv.dial(), srv.dial()
	consumer.subscribeWithID("queue", "/queue/large", "client")
	consumer.subscribeWithID("topic", "/topic/large", "client")
	producer.sendConfirmed("/queue/large,/topic/large", make([]byte, limits.Body))
	for range 2 {
		if got := len(consumer.ExpectFrame("MESSAGE").Body); got != int(limits.Body) || got < 16<<20 {
			t.Errorf("got a body of %d bytes, want %v and at least 16 MiB", got, limits.Body)
		}
	}
}
