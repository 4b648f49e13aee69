package soak_test

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/load"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var stepKillCount = flag.Int("steps", 0, "minimum number of kills in TestCrashBetweenCommitSteps; every step is interrupted at least once")

// The destinations of TestCrashBetweenCommitSteps.
const (
	stepsInputQueue  = "/queue/steps/in"
	stepsQueueA      = "/queue/steps/a"
	stepsQueueB      = "/queue/steps/b"
	stepsStoredTopic = "/topic-store/steps"
	// messagesPerPart is the number of messages that a transaction sends to each of its destinations.
	messagesPerPart = 3
)

// Filters for the kill switch, which testdata/kill_switch.go describes.
const (
	allPublishes = "* *"
	// dataPublishes excludes pulls and acks, so consumers go on while the messages of the transaction are held back.
	dataPublishes  = "natstomp-data *"
	purgePublishes = "* $JS.API.STREAM.PURGE."
)

// TestCrashBetweenCommitSteps kills a node with the embedded NATS server during a COMMIT, while STOMP consumers ack
// each message at once. A COMMIT consists of several publishes to NATS, and each round kills the node one publish
// later. Further rounds interrupt the recovery after such a kill, and the deletion of the redo record.
//
// After each restart, the transaction must have been applied completely or, if it has no RECEIPT, not at all. No
// message may be stored twice, and every repeated delivery must be flagged.
func TestCrashBetweenCommitSteps(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	k := newCommitKiller(t)
	large := stepsTransaction{hasAck: true, destinations: []string{stepsQueueA, stepsQueueB, stepsStoredTopic}}
	oneQueue := stepsTransaction{destinations: []string{stepsQueueA}}
	for k.killCount == 0 || k.killCount < *stepKillCount {
		k.killAtEachStep(large, dataPublishes)
		k.killAtEachStep(oneQueue, dataPublishes)
		k.killAtEachStep(large, allPublishes)
		k.killDuringRecovery(large)
		k.killDuringCleanup(large)
	}
	k.checkStoredTopic()
	t.Logf("%d kills", k.killCount)
}

// stepsTransaction describes a transaction that sends messagesPerPart messages to each of its destinations.
type stepsTransaction struct {
	hasAck       bool // It also acks a message from stepsInputQueue.
	destinations []string
}

// commitKiller runs the rounds of TestCrashBetweenCommitSteps.
type commitKiller struct {
	t         *testing.T
	srv       *testserver.Server
	dir       string
	round     int
	killCount int
	hasInput  bool // stepsInputQueue holds a message.

	consumer     errorGroup
	consumerConn *rig.Client
	// wantBodies lists, for each destination, the messages of all transactions that were applied.
	wantBodies map[string][]string

	mu sync.Mutex
	// gotBodies lists, for each queue, the messages in the order of their first delivery. It is guarded by mu.
	gotBodies map[string][]string
	// seqByMessage maps "<queue> <body>" to the stream sequence of the first delivery. It is guarded by mu.
	seqByMessage map[string]string
}

func newCommitKiller(t *testing.T) *commitKiller {
	source, err := filepath.Abs("testdata/kill_switch.go")
	if err != nil {
		t.Fatal(err)
	}
	target := filepath.Join(filepath.Dir(source), "../../../bridge/broker/kill_switch.go")
	overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{target: source}})
	if err != nil {
		t.Fatal(err)
	}
	binary, err := testserver.Build("natstomp-kill-switch", "github.com/natstomp/natstomp/cmd/natstomp",
		"-overlay", rig.WriteFile(t, "overlay.json", string(overlay)))
	if err != nil {
		t.Fatal(err)
	}
	k := &commitKiller{
		t: t, dir: t.TempDir(),
		wantBodies: map[string][]string{}, gotBodies: map[string][]string{}, seqByMessage: map[string]string{},
	}
	k.srv = testserver.StartBinary(t, binary, k.dir, "--nats-embedded-durability", "fsync")
	t.Cleanup(k.kill)
	k.startConsumer()
	k.drainQueues()
	return k
}

// killAtEachStep runs rounds with a growing number of publishes before the kill, until the COMMIT gets its RECEIPT.
func (k *commitKiller) killAtEachStep(tx stepsTransaction, filter string) {
	for step, isReceipted := 0, false; !isReceipted; step++ {
		isReceipted = k.commit(tx, step, filter)
		k.kill()
		k.restartAndCheck(tx, isReceipted)
		if isReceipted && step < messagesPerPart*len(tx.destinations) {
			k.t.Fatalf("a COMMIT took only %d publishes, so the kill switch has missed some", step)
		}
	}
}

// killDuringRecovery kills the node after the redo record and one message, and then again during recovery. Each round
// lets the recovery make one more publish, until the recovery completes.
func (k *commitKiller) killDuringRecovery(tx stepsTransaction) {
	for step, hasStarted := 0, false; !hasStarted; step++ {
		k.restartCleanly()
		isReceipted := k.commit(tx, 2, dataPublishes)
		k.kill()
		k.armKillSwitch(step, dataPublishes)
		hasStarted = k.srv.Restart() == nil
		k.kill()
		k.restartAndCheck(tx, isReceipted)
		if hasStarted && step < messagesPerPart {
			k.t.Fatalf("the recovery took only %d publishes, so the first kill left no work for it", step)
		}
	}
}

// killDuringCleanup kills the node while it deletes the redo record and the markers of a completed transaction.
func (k *commitKiller) killDuringCleanup(tx stepsTransaction) {
	for step := range len(tx.destinations) {
		k.restartCleanly()
		isReceipted := k.commit(tx, step, purgePublishes)
		if err := k.consumer.wait(); err != nil { // The consumer runs until the process has died.
			k.t.Fatal(err)
		}
		k.kill()
		k.restartAndCheck(tx, isReceipted)
	}
}

// armKillSwitch makes the process kill itself after the given number of publishes that match filter.
func (k *commitKiller) armKillSwitch(publishCount int, filter string) {
	file := filepath.Join(k.dir, "kill-switch")
	if err := os.WriteFile(file+".new", fmt.Append(nil, publishCount, " ", filter), 0o600); err != nil {
		k.t.Fatal(err)
	}
	if err := os.Rename(file+".new", file); err != nil {
		k.t.Fatal(err)
	}
}

// commit starts a new round, sends tx, and arms the kill switch before the COMMIT. It reports whether the RECEIPT
// arrived.
func (k *commitKiller) commit(tx stepsTransaction, publishCount int, filter string) bool {
	k.round++
	c := rig.Connect(k.t, k.srv.TCPAddr)
	c.SendCommand("BEGIN", "transaction", "t")
	if tx.hasAck {
		if !k.hasInput {
			c.SendFrameWithReceipt(rig.Send(stepsInputQueue, "job"))
			k.hasInput = true
		}
		c.Subscribe("s", stepsInputQueue, "ack", "client-individual")
		c.SendCommand("ACK", "id", c.ExpectMessage("job").Get("ack"), "transaction", "t")
	}
	for _, destination := range tx.destinations {
		for _, body := range k.roundBodies() {
			c.Publish(destination, body, "transaction", "t")
		}
	}
	c.ExpectIdle()
	k.armKillSwitch(publishCount, filter)
	// A background publish can trigger the kill switch before the COMMIT is sent, so the write may fail too.
	err := c.Send(rig.Frame("COMMIT", "transaction", "t", "receipt", "commit"))
	if err != nil {
		return false
	}
	response, err := c.Read(poll.Timeout)
	if err == nil && response.Command != "RECEIPT" || errors.Is(err, os.ErrDeadlineExceeded) {
		k.t.Fatalf("round %d: %v", k.round, unexpectedReadError(response, err, "a RECEIPT or a closed connection"))
	}
	return err == nil
}

// roundBodies returns the bodies that the transaction of the current round sends to each destination.
func (k *commitKiller) roundBodies() (bodies []string) {
	for i := range messagesPerPart {
		bodies = append(bodies, fmt.Sprintf("round %d, message %d", k.round, i))
	}
	return bodies
}

// kill makes sure that the process and the consumer have ended, and disarms the kill switch.
func (k *commitKiller) kill() {
	k.srv.Kill()
	k.killCount++
	if err := os.RemoveAll(filepath.Join(k.dir, "kill-switch")); err != nil {
		k.t.Fatal(err)
	}
	if err := k.consumer.wait(); err != nil && !k.t.Failed() {
		k.t.Fatalf("round %d: %v", k.round, err)
	}
}

// restartCleanly stops and starts the node. This deletes the redo records of earlier rounds, so that only the next
// transaction needs recovery and cleanup.
func (k *commitKiller) restartCleanly() {
	if err := errors.Join(k.consumerConn.Close(), k.consumer.wait(), k.srv.Stop(), k.srv.Restart()); err != nil {
		k.t.Fatal(err)
	}
	k.startConsumer()
	k.drainQueues()
}

// restartAndCheck starts the node, and checks that the transaction of the current round has had all of its effects on
// the queues, or none.
func (k *commitKiller) restartAndCheck(tx stepsTransaction, isReceipted bool) {
	if err := k.srv.Restart(); err != nil {
		k.t.Fatal(err)
	}
	k.startConsumer()
	gotBodies := k.drainQueues()
	if isReceipted || len(gotBodies[stepsQueueA]) > len(k.wantBodies[stepsQueueA]) {
		k.hasInput = k.hasInput && !tx.hasAck
		for _, destination := range tx.destinations {
			k.wantBodies[destination] = append(k.wantBodies[destination], k.roundBodies()...)
		}
	}
	for _, queue := range []string{stepsQueueA, stepsQueueB} {
		if got, want := gotBodies[queue], k.wantBodies[queue]; !slices.Equal(got, want) {
			k.t.Fatalf("round %d (RECEIPT: %t): %s has delivered %d messages, ending in %q; want %d, ending in %q",
				k.round, isReceipted, queue, len(got), got[max(len(got)-4, 0):], len(want), want[max(len(want)-4, 0):])
		}
	}
	nc, js := natstest.Connect(k.t, k.srv.NATSURL)
	defer nc.Close()
	input, err := js.Stream(k.t.Context(), rig.QueueStream("steps.in"))
	if err != nil {
		k.t.Fatal(err)
	}
	if count := input.CachedInfo().State.Msgs; count > 1 || (count == 1) != k.hasInput {
		k.t.Fatalf("round %d: %s has %d messages; the ACK should have been applied: %t", k.round, stepsInputQueue, count, !k.hasInput)
	}
}

// drainQueues waits until the consumer has received everything in the two output queues. It returns the bodies of all
// rounds for each queue.
func (k *commitKiller) drainQueues() map[string][]string {
	c, end := rig.Connect(k.t, k.srv.TCPAddr), "end "+rand.Text()
	bodies := map[string][]string{}
	for _, queue := range []string{stepsQueueA, stepsQueueB} {
		c.SendFrameWithReceipt(rig.Send(queue, end))
		poll.Until(k.t, func() error {
			k.mu.Lock()
			defer k.mu.Unlock()
			if k.seqByMessage[queue+" "+end] == "" {
				return fmt.Errorf("%s has not delivered %q", queue, end)
			}
			bodies[queue] = slices.Clone(k.gotBodies[queue])
			return nil
		})
	}
	return bodies
}

// startConsumer starts a client that receives and acks the messages of both output queues until the process dies.
func (k *commitKiller) startConsumer() {
	c := rig.Connect(k.t, k.srv.TCPAddr)
	k.consumerConn = c
	for _, queue := range []string{stepsQueueA, stepsQueueB} {
		c.SendFrame(rig.Subscribe(queue, queue, "ack", "client-individual"))
	}
	k.consumer.start(func() error {
		for {
			f, err := c.Read(poll.Timeout)
			if errors.Is(err, os.ErrDeadlineExceeded) {
				return fmt.Errorf("the process was not killed: %w", err)
			}
			if err != nil {
				return nil //nolint:nilerr // The process has died, or the test has closed the connection.
			}
			if err := k.recordDelivery(f); err != nil {
				k.t.Error(err)
			}
			// If the process has died, the next read fails, but only after it has returned the remaining messages.
			_ = c.Send(rig.Frame("ACK", "id", f.Get("ack")))
		}
	})
}

// recordDelivery returns an error if f repeats an earlier message, unless it is a flagged redelivery.
func (k *commitKiller) recordDelivery(f stompclient.Frame) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	queue, body := f.Get("subscription"), string(f.Body)
	firstSeq, isRepeated := k.seqByMessage[queue+" "+body]
	switch {
	case f.Command != "MESSAGE":
		return unexpectedReadError(f, nil, "a message")
	case isRepeated && f.Get("x-seq") != firstSeq:
		return fmt.Errorf("%q was stored twice in %s, with the sequences %s and %s", body, queue, firstSeq, f.Get("x-seq"))
	case isRepeated && f.Get("redelivered") != "true":
		return fmt.Errorf("%s delivered %q again without redelivered:true", queue, body)
	case !isRepeated && !strings.HasPrefix(body, "end "):
		k.gotBodies[queue] = append(k.gotBodies[queue], body)
	}
	k.seqByMessage[queue+" "+body] = f.Get("x-seq")
	return nil
}

// checkStoredTopic checks that the stored topic has the messages of the applied transactions, and no others.
func (k *commitKiller) checkStoredTopic() {
	c := rig.Connect(k.t, k.srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Send(stepsStoredTopic, "end"))
	c.Subscribe("s", stepsStoredTopic, "x-start", "first")
	for _, body := range append(k.wantBodies[stepsStoredTopic], "end") {
		c.ExpectMessage(body)
	}
}

// TestCrashUnderCommitLoad kills a node while clients commit as fast as they can. The node has then not yet
// deleted the redo records of the last few seconds. It must go through all of them and become ready.
func TestCrashUnderCommitLoad(t *testing.T) {
	tier.Long(t)
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for _, durability := range []string{"fsync", "os"} {
		t.Run(durability, func(t *testing.T) {
			srv := testserver.StartBinary(t, binary, t.TempDir(), "--nats-embedded-durability", durability)
			killUnderCommitLoad(t, srv)
			start := time.Now()
			if err := srv.Restart(); err != nil {
				t.Fatal(err)
			}
			t.Logf("the start took %v", time.Since(start))
		})
	}
}

// killUnderCommitLoad runs three kinds of transaction at once, and kills the server after 5 s.
func killUnderCommitLoad(t *testing.T, srv *testserver.Server) {
	var loads errorGroup
	var isKilled atomic.Bool
	for _, kind := range []load.Transaction{load.TwoQueues, load.AckAndSend, load.FiveSends} {
		load, err := load.ConnectCommitters(t.Context(), srv.TCPAddr, kind)
		if err != nil {
			t.Fatal(err)
		}
		loads.start(func() error {
			defer load.Close()
			rate, err := load.Run(t.Context(), time.Hour)
			if !isKilled.Load() {
				return err
			}
			t.Logf("%.0f commits/s", rate)
			return nil
		})
	}
	<-time.After(5 * time.Second)
	isKilled.Store(true)
	srv.Kill()
	if err := loads.wait(); err != nil {
		t.Fatal(err)
	}
}
