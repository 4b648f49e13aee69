package connector_test

import (
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestMemoryLimitHoldsBackLargeJobs checks that a worker gets no further job while the unacked large messages exceed an
// eighth of memory_limit and another worker has an unread one. Otherwise it must get them, because it may ack in
// batches.
func TestMemoryLimitHoldsBackLargeJobs(t *testing.T) {
	t.Parallel()
	const jobCount, jobBytes = 11, 3_500_000 // Ten of these jobs exceed an eighth of the limit.
	const unreadBytes = 8<<20 + 1
	for name, source := range workerSources {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			srv := startNode(t, func(cfg *connector.Config) {
				cfg.MemoryLimit, cfg.Limits.UnackedBytes, cfg.Queues.Sessions = 256<<20, 0, []string{"inbox.>"}
				cfg.Limits.Body = unreadBytes
			})
			producer, c := srv.dial(), rig.Connect(t, srv.ListenerAddr("tcp"), "login", "ann")
			c.Subscribe("1", source.destination, append([]string{"ack", "client"}, source.headers...)...)
			body, ackID := strings.Repeat("x", jobBytes), ""
			for range jobCount {
				producer.PublishWithReceipt(source.targets[0], body)
				ackID = c.ExpectFrame("MESSAGE").Get("ack")
			}
			expectNextJobAfter := func(event string, cause func()) {
				producer.PublishWithReceipt(source.targets[len(source.targets)-1], body)
				time.Sleep(6 * time.Second)
				c.ExpectIdle()
				causedAt := time.Now()
				cause()
				ackID = c.ExpectFrame("MESSAGE").Get("ack")
				if got := time.Since(causedAt).Round(time.Second); got != 0 {
					t.Errorf("the next job arrived %v after %s, want 0s", got, event)
				}
			}
			busyWorker := srv.dialUnbuffered()
			busyWorker.subscribe("/queue/other", "client")
			producer.PublishWithReceipt("/queue/other", strings.Repeat("x", unreadBytes))
			bubble.Settle()
			c.SendCommand("BEGIN", "transaction", "t")
			expectNextJobAfter("an ack in a transaction", func() { c.SendCommand("ACK", "id", ackID, "transaction", "t") })
			expectNextJobAfter("the other worker has read", func() { busyWorker.ExpectFrame("MESSAGE") })
			busyWorker.subscribeWithID("second", "/queue/second", "client")
			producer.PublishWithReceipt("/queue/second", strings.Repeat("x", unreadBytes))
			bubble.Settle()
			expectNextJobAfter("an ack", func() { c.SendCommand("ACK", "id", ackID) })
		}))
	}
}
