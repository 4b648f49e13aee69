package connector_test

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestNoAckTimeout checks that with the profile activemq, a job stays with its worker while the connection is open.
func TestNoAckTimeout(t *testing.T) {
	t.Parallel()
	runInMemory(t, func(cfg *connector.Config) { cfg.Queues = connector.ActiveMQProfile().Queues }, func(t *testing.T, srv *node) {
		worker, otherWorker := srv.dial(), srv.dial()
		worker.subscribe("/queue/jobs", "client-individual", "activemq.prefetchSize", "1")
		otherWorker.sendConfirmed("/queue/jobs", []byte("long"))
		job := worker.ExpectMessage("long")
		otherWorker.subscribe("/queue/jobs", "client-individual")
		time.Sleep(25 * time.Hour)
		worker.SendWithReceipt("ACK", "id", job.Get("ack"))
		otherWorker.ExpectIdle()
		if got := srv.LateAckCount(); got != 0 {
			t.Errorf("got %d late ACKs, want 0", got)
		}
	})
}

// TestLargestBodyOfProfiles sends a body of the largest size that the profiles allow to a queue and a topic at once.
func TestLargestBodyOfProfiles(t *testing.T) {
	tier.NoRace(t)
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
