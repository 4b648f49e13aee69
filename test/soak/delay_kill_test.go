package soak_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	delayTestKillCount  = 6
	delayTestQueueCount = 3
	// maxDelayMillis is the longest x-delay that TestDelayKill uses.
	maxDelayMillis = 5_000
)

// delayedMessageTracker records the sends, receipts and deliveries of delayed messages, keyed by body. It is safe for
// concurrent use.
type delayedMessageTracker struct {
	mu              sync.Mutex
	dueTimes        map[string]time.Time // earliest allowed delivery time
	receiptedBodies map[string]bool
	seqByBody       map[string]string // x-seq header of the latest delivery
	violations      []string
}

func (d *delayedMessageTracker) recordSend(body string, due time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.dueTimes[body] = due
}

func (d *delayedMessageTracker) recordReceipts(bodies ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, body := range bodies {
		d.receiptedBodies[body] = true
	}
}

// recordDelivery records a delivered message. It also records a violation if the message is early or was stored twice.
func (d *delayedMessageTracker) recordDelivery(f stompclient.Frame) {
	now := time.Now()
	d.mu.Lock()
	defer d.mu.Unlock()
	body := string(f.Body)
	if due := d.dueTimes[body]; now.Before(due) {
		d.violations = append(d.violations, fmt.Sprintf("%q came %s early", body, due.Sub(now)))
	}
	if seq, ok := d.seqByBody[body]; ok && seq != f.Get("x-seq") {
		d.violations = append(d.violations, fmt.Sprintf("%q was stored twice, at %s and %s", body, seq, f.Get("x-seq")))
	}
	d.seqByBody[body] = f.Get("x-seq")
}

// checkAllDelivered returns an error if a receipted message has not been delivered yet.
func (d *delayedMessageTracker) checkAllDelivered() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	n := 0
	for body := range d.receiptedBodies {
		if _, ok := d.seqByBody[body]; !ok {
			n++
		}
	}
	if n > 0 {
		return fmt.Errorf("%d of %d receipted messages were not delivered", n, len(d.receiptedBodies))
	}
	return nil
}

// TestDelayKill kills the server repeatedly while delayed messages are in every stage: being sent, waiting and becoming
// due. Every message whose SEND got a RECEIPT must be delivered. No message may be delivered early or stored twice.
func TestDelayKill(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	srv := testserver.Start(t)
	tracker := &delayedMessageTracker{dueTimes: make(map[string]time.Time), receiptedBodies: make(map[string]bool), seqByBody: make(map[string]string)}
	for round := range delayTestKillCount {
		group := &errorGroup{}
		for queueIndex := range delayTestQueueCount {
			queue := fmt.Sprint("/queue/delay/kill/", queueIndex)
			name := fmt.Sprintf("round %d queue %d", round, queueIndex)
			r := rand.New(rand.NewPCG(uint64(round), uint64(queueIndex)))
			group.start(func() error { return ignoreDisconnect(produceDelayed(srv, tracker, queue, name, r)) })
			group.start(func() error { return ignoreDisconnect(consumeDelayed(srv, tracker, queue)) })
		}
		time.Sleep(time.Second + time.Duration(round*317)*time.Millisecond) // Vary the moment of the kill.
		srv.Kill()
		if err := group.wait(); err != nil {
			t.Fatal(err)
		}
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
	}
	for q := range delayTestQueueCount {
		c := rig.Connect(t, srv.TCPAddr)
		// The goroutine exits when the connection is closed.
		go func() { _ = consumeDelayedOnConn(c.Conn, tracker, fmt.Sprint("/queue/delay/kill/", q)) }()
	}
	time.Sleep(maxDelayMillis * time.Millisecond) // Wait until every message is due.
	if err := poll.Wait(tracker.checkAllDelivered); err != nil {
		t.Error(err)
	}
	tracker.mu.Lock()
	defer tracker.mu.Unlock()
	t.Logf("%d messages receipted, %d delivered", len(tracker.receiptedBodies), len(tracker.seqByBody))
	if len(tracker.receiptedBodies) < 1000 {
		t.Errorf("only %d messages were receipted", len(tracker.receiptedBodies))
	}
	if len(tracker.violations) > 0 {
		t.Errorf("%d violations: %s", len(tracker.violations), strings.Join(tracker.violations[:min(len(tracker.violations), 10)], "\n"))
	}
}

// produceDelayed sends delayed messages until the connection is closed. Some have a deduplication ID, and some are part
// of a transaction.
func produceDelayed(srv *testserver.Server, tracker *delayedMessageTracker, queue, producerName string, r *rand.Rand) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	for n := 0; ; n++ {
		var bodies []string
		var frames []byte
		addMessage := func(headerPairs ...string) {
			body := fmt.Sprintf("%s message %d.%d", producerName, n, len(bodies))
			delayMillis := r.IntN(maxDelayMillis) + 1
			tracker.recordSend(body, time.Now().Add(time.Duration(delayMillis)*time.Millisecond))
			bodies = append(bodies, body)
			headerPairs = append(headerPairs, "x-delay", strconv.Itoa(delayMillis))
			frames = append(frames, rig.Send(queue, []byte(body), headerPairs...).Encode("1.2")...)
		}
		receipt := fmt.Sprint("r", n)
		switch n % 4 {
		case 0:
			frames = stompclient.New("BEGIN", "transaction", "t").Encode("1.2")
			// addMessage computes the earliest delivery time from the current time. In a transaction the delay starts
			// later, at COMMIT, so the computed time is still a valid lower bound.
			for range 3 {
				addMessage("transaction", "t")
			}
			frames = append(frames, stompclient.New("COMMIT", "transaction", "t", "receipt", receipt).Encode("1.2")...)
		case 1:
			addMessage("receipt", receipt, "x-dedup-id", producerName+receipt)
		default:
			addMessage("receipt", receipt, "expiration", "3600000")
		}
		if err := c.Write(frames); err != nil {
			return err
		}
		f, err := c.Read(poll.Timeout)
		if err != nil {
			return err
		}
		if f.Command != "RECEIPT" || f.Get("receipt-id") != receipt {
			return protocolError(f, "the receipt "+receipt)
		}
		tracker.recordReceipts(bodies...)
	}
}

func consumeDelayed(srv *testserver.Server, tracker *delayedMessageTracker, queue string) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	return consumeDelayedOnConn(c, tracker, queue)
}

func consumeDelayedOnConn(c *stompclient.Conn, tracker *delayedMessageTracker, queue string) error {
	if err := c.Send(rig.Subscribe("c", queue, "ack", "client-individual")); err != nil {
		return err
	}
	for {
		f, err := c.Read(10 * poll.Timeout)
		if err != nil {
			return err
		}
		if f.Command != "MESSAGE" {
			return protocolError(f, "a MESSAGE")
		}
		tracker.recordDelivery(f)
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return err
		}
	}
}

// TestExpiryKill kills the server while a queue holds expiring messages. It checks that a queue browser then sees every
// message that has not expired, and no message that expired more than three seconds ago.
func TestExpiryKill(t *testing.T) {
	tier.Long(t)
	const queue, maxTTLMillis = "/queue/expiry/kill", 4_000
	srv := testserver.Start(t)
	expiryTimes := make(map[string]time.Time) // earliest time at which each message may expire
	r := rand.New(rand.NewPCG(1, 1))
	for round := range 4 {
		c := rig.Connect(t, srv.TCPAddr)
		for n := range 300 {
			body := fmt.Sprint(round, "-", n)
			ttlMillis := r.IntN(maxTTLMillis) + 1
			f := rig.Send(queue, []byte(body), "receipt", "r", "expiration", strconv.Itoa(ttlMillis))
			if n%2 == 0 {
				f = rig.Send(queue, []byte(body), "receipt", "r", "expires", fmt.Sprint(time.Now().UnixMilli()+int64(ttlMillis)))
			}
			expiryTimes[body] = time.Now().Add(time.Duration(ttlMillis) * time.Millisecond)
			c.SendFrame(f)
			if f, err := c.Read(poll.Timeout); err != nil || f.Command != "RECEIPT" {
				t.Fatal(unexpectedReadError(f, err, "a RECEIPT"))
			}
		}
		srv.Kill()
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
		c = rig.Connect(t, srv.TCPAddr)
		browseStart := time.Now()
		c.SendFrame(rig.Subscribe("b", queue, "browser", "true"))
		browsedBodies := make(map[string]bool)
		for {
			f, err := c.Read(poll.Timeout)
			if err != nil || f.Command != "MESSAGE" {
				t.Fatal(unexpectedReadError(f, err, "a MESSAGE"))
			}
			if f.Get("browser") == "end" {
				break
			}
			browsedBodies[string(f.Body)] = true
		}
		browseEnd := time.Now()
		for body, expiry := range expiryTimes {
			if expiry.After(browseEnd) && !browsedBodies[body] {
				t.Errorf("round %d: %s expired %s early", round, body, expiry.Sub(browseEnd))
			}
			if expiry.Before(browseStart.Add(-3*time.Second)) && browsedBodies[body] {
				t.Errorf("round %d: %s is still present %s after its expiry", round, body, browseStart.Sub(expiry))
			}
		}
		t.Logf("round %d: browsed %d of %d messages", round, len(browsedBodies), len(expiryTimes))
	}
}
