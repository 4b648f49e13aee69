package cluster_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestClusterExtras uses on a cluster of three what a queue can do beyond keeping messages, while servers are killed.
func TestClusterExtras(t *testing.T) {
	t.Parallel()
	nodes := natsCluster(t)
	args := []string{"--nats-url", urls(nodes), "--config", rig.WriteFile(t, "natstomp.yaml", "queues: {settings: [{queue: session, expires: 1s}]}\n")}
	a, b := testserver.Start(t, args...), testserver.Start(t, args...)
	_, js := native(t, urls(nodes))
	deleteWhileUsed(t, a, b, js)
	delayOverAKill(t, a, b, js, nodes)
	for _, srv := range []*testserver.Server{a, b} {
		if text, err := srv.Readiness(); text != "ok" {
			t.Errorf("readiness: got %q (%v), want ok", text, err)
		}
	}
}

// deleteWhileUsed has the only consumer of a queue that expires come and go at one natstomp, while another one sends: who is
// there gets all that is receipted, and what comes in between goes with the queue.
func deleteWhileUsed(t *testing.T, a, b *testserver.Server, js jetstream.JetStream) {
	t.Helper()
	const rounds, batch = 12, 4
	pub := rig.Connect(t, b.TCPAddr)
	deleted := 0
	for i := range rounds {
		c := rig.Connect(t, a.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", "/queue/session"))
		for k := range batch {
			pub.SendFrameWithReceipt(rig.Send("/queue/session", fmt.Sprintf("%d-%d", i, k)))
		}
		got := map[string]bool{} // What the last consumer gives back may come behind what follows.
		for len(got) < batch {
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
		// Before, during and after the deletion.
		pause := time.NewTimer(time.Duration(i*7919%3_000) * time.Millisecond)
		<-pause.C
		if i == rounds/2 { // However long the deletion takes.
			poll.Until(t, func() error {
				_, err := js.Stream(t.Context(), rig.QueueStream("session"))
				if errors.Is(err, jetstream.ErrStreamNotFound) {
					return nil
				}
				return errors.Join(errors.New("the queue is not deleted"), err)
			})
		}
		if _, err := js.Stream(t.Context(), rig.QueueStream("session")); errors.Is(err, jetstream.ErrStreamNotFound) {
			deleted++
		}
		pub.SendFrameWithReceipt(rig.Send("/queue/session", "left"))
	}
	t.Logf("deleted before %d of %d rounds", deleted, rounds)
	if deleted == 0 || deleted == rounds {
		t.Error("the consumers did not meet the deletion")
	}
	for _, srv := range []*testserver.Server{a, b} {
		if lost := rig.Metric(t, srv.AdminAddr, "natstomp_lost_streams_total"); lost != "0" {
			t.Errorf("%s streams count as lost", lost)
		}
	}
}

// delayOverAKill kills the server that leads the queue of delayed messages while they wait and a consumer has given them
// back: each comes once, and none early.
func delayOverAKill(t *testing.T, a, b *testserver.Server, js jetstream.JetStream, nodes []*natsServer) {
	t.Helper()
	const messages, delay = 50, 2 * time.Second
	pub, sub := rig.Connect(t, a.TCPAddr), rig.Connect(t, b.TCPAddr)
	var due time.Time // of the last one
	for i := range messages {
		due = time.Now().Add(delay)
		pub.SendFrameWithReceipt(rig.Send("/queue/late", strconv.Itoa(i), "x-delay", strconv.FormatInt(delay.Milliseconds(), 10)))
	}
	sub.SendFrame(rig.Subscribe("s", "/queue/late", "ack", "client-individual"))
	poll.Until(t, func() error {
		c, err := js.Consumer(t.Context(), rig.QueueStream("late"), "stomp")
		if err == nil && c.CachedInfo().NumPending > 0 {
			err = errors.New("the messages have not been given back")
		}
		return err
	})
	n := leader(t, js, nodes, rig.QueueStream("late"))
	n.kill()
	places := map[string]string{}
	for len(places) < messages {
		f := sub.ReadAny()
		if f.Command == "RECEIPT" {
			continue
		}
		if early := time.Until(due); string(f.Body) == strconv.Itoa(messages-1) && early > 0 {
			t.Errorf("the last message came %v early", early)
		}
		if place, again := places[string(f.Body)]; again && place != f.Get("x-seq") {
			t.Errorf("%s is stored twice: as %s too", f, place)
		}
		places[string(f.Body)] = f.Get("x-seq")
		sub.SendFrame(stompclient.New("ACK", "id", f.Get("ack"), "receipt", "a")) // One without receipt may be lost in the outage.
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
