package external_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestClusterQueueExpiry checks queue expiry on a cluster of three NATS servers.
func TestClusterQueueExpiry(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := testserver.StartNATSCluster(t)
	args := []string{"--nats-url", testserver.NATSURLs(natsServers), "--config", rig.WriteFile(t, "natstomp.yaml", "queues: {settings: [{queue: session, expires: 1s}]}\n")}
	nodeA, nodeB := testserver.Start(t, args...), testserver.Start(t, args...)
	_, js := connectNative(t, testserver.NATSURLs(natsServers))
	checkQueueExpiry(t, nodeA, nodeB, js)
	for _, srv := range []*testserver.Server{nodeA, nodeB} {
		if text, err := srv.Readiness(); text != "ok" {
			t.Errorf("readiness: got %q (%v), want ok", text, err)
		}
	}
}

// checkQueueExpiry tests a queue that is deleted when it has had no consumer for a while. The only consumer repeatedly
// connects to nodeA and disconnects, while a client of nodeB sends messages. While the consumer is connected, it must
// receive every confirmed message. Messages sent in between may be deleted with the queue.
func checkQueueExpiry(t *testing.T, nodeA, nodeB *testserver.Server, js jetstream.JetStream) {
	t.Helper()
	const rounds, messagesPerRound = 12, 4
	pub := rig.Connect(t, nodeB.TCPAddr)
	for i := range rounds {
		c := rig.Connect(t, nodeA.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/session"))
		for k := range messagesPerRound {
			pub.SendFrameWithReceipt(rig.Send("/queue/session", fmt.Sprintf("%d-%d", i, k)))
		}
		// Collect the bodies in a set, because their order is not fixed: messages that the previous consumer left
		// unacked may arrive after newer messages.
		got := map[string]bool{}
		for len(got) < messagesPerRound {
			f := c.ReadAny()
			if body := string(f.Body); body != "left" {
				if got[body] || !strings.HasPrefix(body, fmt.Sprint(i, "-")) {
					t.Fatalf("round %d: got %s", i, f)
				}
				got[body] = true
			}
		}
		if err := c.Close(); err != nil {
			t.Fatal(err)
		}
		// Vary the time without a consumer, so that the next consumer arrives before, during or after the deletion of
		// the expired queue.
		time.Sleep(time.Duration(i*7919%3_000) * time.Millisecond)
		// In one of the rounds, wait until the expired queue has been deleted. This guarantees that the test covers the
		// deletion at least once, whatever the timing.
		if i == rounds/2 {
			poll.Until(t, func() error {
				_, err := js.Stream(t.Context(), rig.QueueStream("session"))
				if errors.Is(err, jetstream.ErrStreamNotFound) {
					return nil
				}
				return errors.Join(errors.New("the queue is not deleted"), err)
			})
		}
		pub.SendFrameWithReceipt(rig.Send("/queue/session", "left"))
	}
	for _, srv := range []*testserver.Server{nodeA, nodeB} {
		if lostStreamCount := rig.Metric(t, srv.AdminAddr, "natstomp_lost_streams_total"); lostStreamCount != "0" {
			t.Errorf("%s streams count as lost", lostStreamCount)
		}
	}
}
