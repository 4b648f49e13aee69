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
// eighth of memory_limit. That job would wait in memory until the worker reads again.
func TestMemoryLimitHoldsBackLargeJobs(t *testing.T) {
	t.Parallel()
	const jobCount, jobBytes = 10, 3_500_000 // These jobs exceed 32 MiB, and one fewer does not.
	for name, source := range workerSources {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			srv := startNode(t, func(cfg *connector.Config) {
				cfg.MemoryLimit, cfg.Limits.UnackedBytes, cfg.Queues.Sessions = 256<<20, 0, []string{"inbox.>"}
			})
			producer, c := srv.dial(), rig.Connect(t, srv.ListenerAddr("tcp"), "login", "ann")
			c.Subscribe("1", source.destination, append([]string{"ack", "client"}, source.headers...)...)
			body, ackID := strings.Repeat("x", jobBytes), ""
			for range jobCount {
				producer.PublishWithReceipt(source.targets[0], body)
				ackID = c.ExpectFrame("MESSAGE").Get("ack")
			}
			c.SendCommand("BEGIN", "transaction", "t")
			for _, ackHeaders := range [][]string{{"transaction", "t"}, nil} {
				producer.PublishWithReceipt(source.targets[len(source.targets)-1], body)
				time.Sleep(6 * time.Second)
				c.ExpectIdle()
				ackedAt := time.Now()
				c.SendCommand("ACK", append(ackHeaders, "id", ackID)...)
				ackID = c.ExpectFrame("MESSAGE").Get("ack")
				if got := time.Since(ackedAt).Round(time.Second); got != 0 {
					t.Errorf("the next job arrived %v after the ack with %q, want 0s", got, ackHeaders)
				}
			}
		}))
	}
}
