package external_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestClusterQueueFeatures checks queue expiry and delayed messages on a cluster of three NATS servers.
func TestClusterQueueFeatures(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := startNATSCluster(t)
	args := []string{"--nats-url", joinURLs(natsServers), "--config", rig.WriteFile(t, "natstomp.yaml", "queues: {settings: [{queue: session, expires: 1s}]}\n")}
	nodeA, nodeB := testserver.Start(t, args...), testserver.Start(t, args...)
	_, js := connectNative(t, joinURLs(natsServers))
	checkQueueExpiry(t, nodeA, nodeB, js)
	checkDelayAcrossLeaderKill(t, nodeA, nodeB, js, natsServers)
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
	deletionCount := 0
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
		if _, err := js.Stream(t.Context(), rig.QueueStream("session")); errors.Is(err, jetstream.ErrStreamNotFound) {
			deletionCount++
		}
		pub.SendFrameWithReceipt(rig.Send("/queue/session", "left"))
	}
	t.Logf("deleted before %d of %d rounds", deletionCount, rounds)
	if deletionCount == 0 || deletionCount == rounds {
		t.Error("the queue was deleted in no round or in every round")
	}
	for _, srv := range []*testserver.Server{nodeA, nodeB} {
		if lostStreamCount := rig.Metric(t, srv.AdminAddr, "natstomp_lost_streams_total"); lostStreamCount != "0" {
			t.Errorf("%s streams count as lost", lostStreamCount)
		}
	}
}

// checkDelayAcrossLeaderKill sends delayed messages to a queue, and kills the leader of the queue's stream before they
// are due. Each message must be stored exactly once. The last message must not arrive before its due time.
func checkDelayAcrossLeaderKill(t *testing.T, nodeA, nodeB *testserver.Server, js jetstream.JetStream, natsServers []*natsServer) {
	t.Helper()
	const messageCount, delay = 50, 2 * time.Second
	pub, sub := rig.Connect(t, nodeA.TCPAddr), rig.Connect(t, nodeB.TCPAddr)
	var due time.Time // due time of the last message
	for i := range messageCount {
		due = time.Now().Add(delay)
		pub.SendFrameWithReceipt(rig.Send("/queue/late", strconv.Itoa(i), "x-delay", strconv.FormatInt(delay.Milliseconds(), 10)))
	}
	sub.SendFrame(rig.Subscribe("s", "/queue/late", "ack", "client-individual"))
	poll.Until(t, func() error {
		c, err := js.Consumer(t.Context(), rig.QueueStream("late"), "stomp")
		if err == nil && c.CachedInfo().NumPending > 0 {
			err = errors.New("the messages have not been requeued yet")
		}
		return err
	})
	n := streamLeader(t, js, natsServers, rig.QueueStream("late"))
	n.kill()
	seqByBody := map[string]string{}
	for len(seqByBody) < messageCount {
		f := sub.ReadAny()
		if f.Command == "RECEIPT" {
			continue
		}
		if timeUntilDue := time.Until(due); string(f.Body) == strconv.Itoa(messageCount-1) && timeUntilDue > 0 {
			t.Errorf("the last message came %v early", timeUntilDue)
		}
		if seq, seen := seqByBody[string(f.Body)]; seen && seq != f.Get("x-seq") {
			t.Errorf("%s is stored twice: as %s too", f, seq)
		}
		seqByBody[string(f.Body)] = f.Get("x-seq")
		// Request a receipt, because an ACK without a receipt may be lost while the stream has no leader.
		sub.SendFrame(stompclient.New("ACK", "id", f.Get("ack"), "receipt", "a"))
	}
	t.Logf("all came %v after the delay", time.Since(due).Round(time.Millisecond))
	n.start(t)
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), rig.QueueStream("late"))
		if err == nil && s.CachedInfo().State.Msgs > 0 {
			err = fmt.Errorf("%d messages are left", s.CachedInfo().State.Msgs)
		}
		return err
	})
}
