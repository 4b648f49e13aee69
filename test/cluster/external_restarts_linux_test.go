package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// holdTime is how long a message of a slowFlow stays unacked. It outlasts the restart of a server and the next one, in
// which that server can become the leader.
const holdTime = 25 * time.Second

// TestExternalRestarts gives three external NATS servers 20 rolling restarts and 20 kills, while queues have delayed,
// retried and unacked messages. None may be lost, and no client may be disconnected. The idle queues slow down the
// start of a server, which provokes the defect that TestServerLosesUnackedMessages in test/natsserver shows.
func TestExternalRestarts(t *testing.T) {
	tier.Long(t)
	servers := testserver.StartNATSCluster(t)
	node := testserver.Start(t, "--nats-url", testserver.NATSURLs(servers), "--nats-replicas", "3",
		"--destinations-durable-topics", "/topic/>", "--nats-publish-timeout", publishTimeout.String())
	idle := rig.Connect(t, node.TCPAddr)
	for i := range 50 {
		idle.Subscribe(strconv.Itoa(i), fmt.Sprint("/queue/idle", i))
	}
	flows := []*slowFlow{startSlowFlow(t, node, "unacked", "/topic/durable")}
	for i, kind := range []string{"delayed", "delayed", "retried", "retried", "unacked", "unacked"} {
		flows = append(flows, startSlowFlow(t, node, kind, fmt.Sprint("/queue/", kind, i)))
	}
	interrupt := func(n *testserver.NATS, end func(*testserver.NATS)) {
		end(n)
		time.Sleep(2*time.Second + rand.N(6*time.Second))
		n.Restart(t)
		poll.UntilCleanedUp(t, maxStall, func() error { return checkNATSHealth(t, n) })
	}
	time.Sleep(holdTime)
	for round := 1; round <= 20 && !t.Failed(); round++ {
		for _, n := range servers {
			interrupt(n, (*testserver.NATS).Stop)
		}
		interrupt(servers[rand.IntN(len(servers))], (*testserver.NATS).Kill)
		t.Logf("%s round %d is over", clock(time.Now()), round)
		for _, f := range flows {
			f.reportLoss(time.Now().Add(-holdTime - maxStall))
		}
	}
	for _, f := range flows {
		f.stopProducer()
	}
	for deadline, i := time.Now().Add(holdTime+maxStall), 0; i < len(flows); time.Sleep(100 * time.Millisecond) {
		if f := flows[i]; f.countUnacked(deadline) == 0 || time.Now().After(deadline) {
			f.reportLoss(deadline)
			t.Logf("%s: %d receipted messages", f.destination, f.receiptCount)
			i++
		}
	}
}

// slowFlow sends numbered messages to a destination, and acks each of them after holdTime. Until then, a message is
// "delayed" by its SEND, "retried" after a NACK, or "unacked". The latter is then nacked, and must come again.
type slowFlow struct {
	t                 *testing.T
	kind, destination string
	stopProducer      func()
	receiptCount      int // valid after stopProducer

	mu            sync.Mutex
	receiptedAt   map[string]time.Time
	seen, isAcked map[string]bool
}

func startSlowFlow(t *testing.T, node *testserver.Server, kind, destination string) *slowFlow {
	f := &slowFlow{t: t, kind: kind, destination: destination, receiptedAt: map[string]time.Time{}, seen: map[string]bool{}, isAcked: map[string]bool{}}
	producer, consumer := rig.Connect(t, node.TCPAddr), rig.Connect(t, node.TCPAddr)
	consumer.Subscribe("s", destination, "ack", "client-individual", "prefetch-count", "5000", "durable", "true")
	var producing, consuming sync.WaitGroup
	stop := make(chan struct{})
	producing.Go(func() { f.produce(producer.Conn, stop) })
	consuming.Go(func() { f.consume(consumer.Conn) })
	f.stopProducer = sync.OnceFunc(func() {
		close(stop)
		producing.Wait()
	})
	t.Cleanup(func() {
		f.stopProducer()
		_ = consumer.Close()
		consuming.Wait()
	})
	return f
}

func (f *slowFlow) produce(c *stompclient.Conn, stop <-chan struct{}) {
	var headerPairs []string
	if f.kind == "delayed" {
		headerPairs = []string{"x-delay", fmt.Sprint(holdTime.Milliseconds())}
	}
	for ; ; f.receiptCount++ {
		select {
		case <-stop:
			return
		case <-time.After(20 * time.Millisecond):
		}
		id := strconv.Itoa(f.receiptCount)
		if err := c.Confirm(rig.Send(f.destination, id, headerPairs...), maxStall); err != nil {
			f.t.Errorf("%s sending to %s: %v", clock(time.Now()), f.destination, err)
			return
		}
		f.mu.Lock()
		f.receiptedAt[id] = time.Now()
		f.mu.Unlock()
	}
}

func (f *slowFlow) consume(c *stompclient.Conn) {
	for {
		m, err := c.Read(time.Hour)
		if err != nil || m.Command != "MESSAGE" {
			if f.t.Context().Err() == nil {
				f.t.Errorf("%s the consumer of %s got %s (%v)", clock(time.Now()), f.destination, m, err)
			}
			return
		}
		id, ack := string(m.Body), m.Get("ack")
		f.mu.Lock()
		isRepeat := f.seen[id]
		f.seen[id], f.isAcked[id] = true, isRepeat || f.kind == "delayed"
		f.mu.Unlock()
		if isRepeat && m.Get("redelivered") != "true" {
			f.t.Errorf("%s a second delivery is not flagged: %s", clock(time.Now()), m)
		}
		switch { // The next Read reports a broken connection.
		case isRepeat || f.kind == "delayed":
			_ = c.Send(rig.Frame("ACK", "id", ack))
		case f.kind == "retried":
			_ = c.Send(rig.Frame("NACK", "id", ack, "x-delay", fmt.Sprint(holdTime.Milliseconds())))
		default:
			time.AfterFunc(holdTime, func() { _ = c.Send(rig.Frame("NACK", "id", ack, "x-delay", "0")) })
		}
	}
}

// countUnacked counts the messages that were receipted before the given time, and that the consumer has not acked.
func (f *slowFlow) countUnacked(receiptedBefore time.Time) (count int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for id, receiptedAt := range f.receiptedAt {
		if !f.isAcked[id] && receiptedAt.Before(receiptedBefore) {
			count++
		}
	}
	return count
}

func (f *slowFlow) reportLoss(receiptedBefore time.Time) {
	if count := f.countUnacked(receiptedBefore); count > 0 {
		f.t.Errorf("%s %s: %d receipted messages are lost or stuck", clock(time.Now()), f.destination, count)
	}
}
