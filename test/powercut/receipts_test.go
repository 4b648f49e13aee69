//go:build linux

package powercut

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// A scenario runs killCount times for runDuration, and each run ends with SIGKILL.
const (
	killCount   = 3
	runDuration = durableAckDelay + 2*time.Second
)

// exchangeConfig defines the exchange of exchangeScenario.
const exchangeConfig = `destinations:
  exchanges:
    - name: fan
      bindings:
        - {key: a0, to: [/queue/fan0-0, /queue/fan0-1, /queue/fan0-2]}
        - {key: b0, to: [/queue/fan0-2, /queue/fan0-3]}
        - {key: a1, to: [/queue/fan1-0, /queue/fan1-1, /queue/fan1-2]}
`

// scenario is a load whose clients write a ledger.
type scenario struct {
	mailboxes []mailbox
	clients   []client
}

// TestReceiptsOverPowerCuts kills natstomp several times under load, and cuts the power before, during and after the
// restarts. It checks that:
//   - No queue or durable subscription loses a confirmed message, and none has a damaged one.
//   - A message for several queues is in all of them or in none.
//   - No confirmed ack of a queue is undone, nor one of a durable subscription that is older than durableAckDelay.
func TestReceiptsOverPowerCuts(t *testing.T) {
	for _, tt := range []struct {
		name     string
		scenario scenario
	}{
		{"acks", ackScenario()},
		{"durable subscriptions", durableScenario()},
		{"exchanges", exchangeScenario()},
		{"large bodies", largeBodyScenario()},
	} {
		for _, variant := range []string{"xfs", "ext4", "ext4 encrypted"} {
			t.Run(tt.name+" "+variant, func(t *testing.T) {
				cutCount := *powerCutCount / 6
				if isEncrypted(t) {
					cutCount /= 2
				}
				tt.scenario.test(t, strings.Fields(variant)[0], cutCount)
			})
		}
	}
}

func smallSize() int { return rand.IntN(2_000) }

// ackScenario has queues with each kind of ack. Some run empty all the time, some keep old messages, and some have a
// growing backlog.
func ackScenario() (s scenario) {
	for kind := range ackKindCount {
		for i, c := range []consumer{
			{maxDelay: time.Millisecond},
			{maxDelay: time.Millisecond, keepsSome: kind != cumulativeAck},
			{maxDelay: 100 * time.Millisecond},
		} {
			c.kind = kind
			c.mailbox = s.addQueue(fmt.Sprint("acks", kind, "-", i))
			p := sender{[]target{queueTarget(c.mailbox)}, smallSize, 4, 100 * time.Millisecond}
			s.clients = append(s.clients, p.run, c.run)
		}
	}
	return s
}

// durableScenario has topics with a subscription that keeps up, one that keeps old messages, and one that is offline.
func durableScenario() (s scenario) {
	for kind := range ackKindCount {
		topic := target{destination: fmt.Sprint("/topic/durable", kind)}
		for i := range 3 {
			topic.mailboxes = append(topic.mailboxes, mailbox{topic.destination, fmt.Sprint("durable", kind, "-", i)})
		}
		s.mailboxes = append(s.mailboxes, topic.mailboxes...)
		s.clients = append(s.clients, sender{[]target{topic}, smallSize, 4, 100 * time.Millisecond}.run,
			consumer{topic.mailboxes[0], kind, false, 10 * time.Millisecond}.run,
			consumer{topic.mailboxes[1], kind, kind != cumulativeAck, 10 * time.Millisecond}.run)
	}
	return s
}

// exchangeScenario has two senders with many SENDs in flight. One uses a single routing key, and the other mixes two
// keys and a queue. The queues that end in 0 and 3 have no consumer.
func exchangeScenario() (s scenario) {
	var mixed, single []mailbox
	for i := range 4 {
		mixed = append(mixed, s.addQueue(fmt.Sprint("fan0-", i)))
	}
	for i := range 3 {
		single = append(single, s.addQueue(fmt.Sprint("fan1-", i)))
	}
	for _, targets := range [][]target{
		{{"/exchange/fan/a0", mixed[:3]}, {"/exchange/fan/b0", mixed[2:]}, queueTarget(mixed[2])},
		{{"/exchange/fan/a1", single}},
	} {
		s.clients = append(s.clients, sender{targets, smallSize, 100, 300 * time.Millisecond}.run)
	}
	for _, queues := range [][]mailbox{mixed, single} {
		s.clients = append(s.clients,
			consumer{queues[1], plainAck, false, time.Microsecond}.run,
			consumer{queues[2], transactedAck, false, time.Microsecond}.run)
	}
	return s
}

// largeBodyScenario has many queues whose consumers keep up, and a few that are deleted and recreated.
func largeBodyScenario() (s scenario) {
	sizes := []func() int{
		func() int { return 16 << 10 },
		func() int { return 64 << 10 },
		func() int { return rand.IntN([]int{1 << 10, 32 << 10, 128 << 10, 600 << 10}[rand.IntN(4)]) },
	}
	for i := range 30 {
		c := consumer{s.addQueue(fmt.Sprint("large", i)), []ackKind{plainAck, confirmedAck}[i%2], false, 60 * time.Millisecond}
		p := sender{[]target{queueTarget(c.mailbox)}, sizes[i%len(sizes)], 2, 150 * time.Millisecond}
		if i < 24 {
			c.maxDelay = 300 * time.Millisecond
			s.clients = append(s.clients, takeTurns(p, c, i < 6))
		} else { // These messages are often acked before their RECEIPT.
			s.clients = append(s.clients, p.run, c.run)
		}
	}
	return s
}

func (sc *scenario) addQueue(name string) mailbox {
	queue := mailbox{destination: "/queue/" + name}
	sc.mailboxes = append(sc.mailboxes, queue)
	return queue
}

// test runs the scenario, and checks about cutCount power cuts under load, and a few after the kills.
func (sc *scenario) test(t *testing.T, fsType string, cutCount int) {
	t.Helper()
	args := []string{"--config", rig.WriteFile(t, "natstomp.yaml", exchangeConfig)}
	s := startServerOnSimulatedDisk(t, fsType, "fsync", args...)
	for _, m := range sc.mailboxes {
		c := rig.Connect(t, s.srv.TCPAddr)
		c.SendFrameWithReceipt(m.subscribe("client"))
		c.SendWithReceipt("DISCONNECT")
	}
	l, firstDiskOp := &ledger{disk: s.disk}, s.opCount.Load()
	var cutPoints []uint64
	for run := range killCount {
		if killedAt := s.opCount.Load(); run > 0 {
			if err := s.srv.Restart(); err != nil {
				t.Fatal(err)
			}
			cutPoints = append(cutPoints, killedAt+cutRandom.Uint64N(s.opCount.Load()-killedAt+1), s.opCount.Load())
		}
		sc.runUntilKilled(t, s, l)
		if t.Failed() {
			t.Fatalf("the log of natstomp:\n%s", s.srv.LogTail(50))
		}
	}
	if l.undoneAckCount > 0 {
		t.Errorf("the kills have undone %d confirmed acks", l.undoneAckCount)
	}
	// A missing sync shows best just after a RECEIPT.
	receipts, lastDiskOp := l.receiptMoments(), s.opCount.Load()
	for range max(cutCount/2, 1) {
		cutPoints = append(cutPoints, receipts[cutRandom.IntN(len(receipts))], firstDiskOp+cutRandom.Uint64N(lastDiskOp-firstDiskOp))
	}
	s.stop()
	cutPoints = append(cutPoints, s.opCount.Load()) // After the unmount, the disk has all that the last kill has left.
	slices.Sort(cutPoints)
	var mustSurviveCount, finalAckCount int
	s.simulatePowerCuts(cutPoints, func(cutPoint uint64, survivalMode cacheSurvivalMode, content []byte) {
		v := l.checkDiskImage(t, cutPoint, content, sc.mailboxes, args)
		t.Logf("cut after %6d operations, %s of the cache kept: %+v", cutPoint, survivalMode, v)
		mustSurviveCount += v.MustSurviveCount
		finalAckCount += v.FinalAckCount
	})
	if mustSurviveCount == 0 || finalAckCount == 0 {
		t.Error("no message or no ack had to survive, so the test proves nothing")
	}
}

// runUntilKilled runs the clients for runDuration, and then kills the server.
func (sc *scenario) runUntilKilled(t *testing.T, s *serverOnSimulatedDisk, l *ledger) {
	t.Helper()
	var clients sync.WaitGroup
	var isKilled atomic.Bool
	for _, run := range sc.clients {
		conn := rig.Connect(t, s.srv.TCPAddr).Conn
		clients.Go(func() {
			if err := run(&session{Conn: conn, srv: s.srv, ledger: l, isKilled: &isKilled}); !isKilled.Load() {
				t.Error(err)
			}
		})
	}
	time.Sleep(runDuration)
	killTime := time.Now()
	isKilled.Store(true)
	s.srv.Kill()
	clients.Wait()
	l.recordKill(killTime)
}

// receiptMoments returns the number of disk operations at each RECEIPT for a SEND or an ack.
func (l *ledger) receiptMoments() (moments []uint64) {
	for _, entry := range l.entries {
		moments = append(moments, uint64(entry.receiptedAt))
		for _, ack := range entry.acks {
			moments = append(moments, uint64(ack.confirmedAt))
		}
	}
	slices.Sort(moments)
	return slices.DeleteFunc(moments, func(m uint64) bool { return m == 0 })
}
