package soak_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

const (
	durableDestination   = "/topic-store/kill/durable"
	durableTestKillCount = 4
	// durableConsumerCount is the number of connections that share the durable subscription.
	durableConsumerCount = 3
)

// TestDurableKill kills the server repeatedly while several connections share a durable subscription. It checks that no
// receipted message is lost, that every redelivery is flagged, and that the server finally stops cleanly.
func TestDurableKill(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	srv, err := testserver.Launch(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Kill()
	l := &durableDeliveryLog{deliveryCounts: map[string]int{}, receiptedBodies: map[string]bool{}}
	for round := range durableTestKillCount {
		l.runKillRound(t, srv, round, func() { srv.Kill() })
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
	}
	c := subscribeDurable(t, srv)
	for missingBodies := l.undeliveredBodies(); len(missingBodies) > 0; missingBodies = l.undeliveredBodies() {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatalf("%d receipted messages are lost, such as %s: %v", len(missingBodies), missingBodies[0], err)
		}
		if err := l.recordDelivery(f); err != nil {
			t.Fatal(err)
		}
		c.SendFrame(stompclient.New("ACK", "id", f.Get("ack")))
	}
	t.Logf("%d messages receipted, %d delivered, %d of them again", len(l.receiptedBodies), len(l.deliveryCounts), l.redeliveryCount)
	if l.redeliveryCount == 0 || len(l.receiptedBodies) < 100 {
		t.Error("the kills caused no redeliveries, or there was too little load")
	}
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
}

// durableDeliveryLog records receipts and deliveries across all rounds.
type durableDeliveryLog struct {
	mu              sync.Mutex
	deliveryCounts  map[string]int  // guarded by mu; number of deliveries by body
	receiptedBodies map[string]bool // guarded by mu
	redeliveryCount int             // guarded by mu
}

// recordDelivery counts a delivery. It returns an error if a redelivery lacks redelivered:true.
func (l *durableDeliveryLog) recordDelivery(f stompclient.Frame) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	body := string(f.Body)
	l.deliveryCounts[body]++
	if l.deliveryCounts[body] == 1 {
		return nil
	}
	l.redeliveryCount++
	if f.Get("redelivered") != "true" {
		return fmt.Errorf("delivery %d of %s lacks redelivered:true: %s", l.deliveryCounts[body], body, f)
	}
	return nil
}

func (l *durableDeliveryLog) undeliveredBodies() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.DeleteFunc(slices.Collect(maps.Keys(l.receiptedBodies)), func(body string) bool { return l.deliveryCounts[body] > 0 })
}

func subscribeDurable(t *testing.T, srv *testserver.Server) *rig.Client {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr, "client-id", "me")
	err := c.Send(rig.Subscribe("s", durableDestination, "durable", "true", "x-start", "first", "ack", "client-individual", "prefetch-count", "50"))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// runKillRound publishes and consumes messages until the server has confirmed 500 more SENDs, and then calls kill.
func (l *durableDeliveryLog) runKillRound(t *testing.T, srv *testserver.Server, round int, kill func()) {
	t.Helper()
	var group errorGroup
	for range durableConsumerCount {
		c := subscribeDurable(t, srv)
		group.start(func() error { return l.consume(c.Conn) })
	}
	p := rig.Connect(t, srv.TCPAddr)
	group.start(func() error { return l.publish(p.Conn, round) })
	group.start(func() error { return l.readReceipts(p.Conn) })
	l.mu.Lock()
	wantReceiptCount := len(l.receiptedBodies) + 500
	l.mu.Unlock()
	poll.Until(t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if got := len(l.receiptedBodies); got < wantReceiptCount {
			return fmt.Errorf("%d messages receipted, want %d", got, wantReceiptCount)
		}
		return nil
	})
	kill()
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
}

// publish sends messages until the connection is closed.
func (l *durableDeliveryLog) publish(c *stompclient.Conn, round int) error {
	for i := 0; ; i++ {
		body := strconv.Itoa(round) + ":" + strconv.Itoa(i)
		if err := c.Send(rig.Send(durableDestination, []byte(body), "receipt", body)); err != nil {
			return nil //nolint:nilerr // The server was killed.
		}
		time.Sleep(500 * time.Microsecond) // Limit the rate so that the consumers keep up.
	}
}

func (l *durableDeliveryLog) readReceipts(c *stompclient.Conn) error {
	for {
		f, err := c.Read(poll.Timeout)
		if err != nil {
			return nil //nolint:nilerr // The server was killed.
		}
		if f.Command != "RECEIPT" {
			return fmt.Errorf("got %s, want a RECEIPT", f)
		}
		l.mu.Lock()
		l.receiptedBodies[f.Get("receipt-id")] = true
		l.mu.Unlock()
	}
}

// consume acks two out of three messages until the connection is closed.
func (l *durableDeliveryLog) consume(c *stompclient.Conn) error {
	for n := 0; ; n++ {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			if f.Command == "ERROR" {
				return errors.New(f.String())
			}
			return nil // The server was killed.
		}
		if err := l.recordDelivery(f); err != nil {
			return err
		}
		if n%3 == 0 {
			continue
		}
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return nil //nolint:nilerr // The server was killed.
		}
	}
}
