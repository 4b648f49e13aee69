package soak_test

import (
	"errors"
	"fmt"
	"os"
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
	sharedQueue = "/queue/slow/shared"
	// bulkQueue holds the large messages that fill the socket of the consumer that has stopped reading.
	bulkQueue        = "/queue/slow/bulk"
	bulkMessageCount = 250
	bulkBodySize     = 32 << 10
	// messagesPerBurst is the number of messages sent to the shared queue per sendInterval.
	messagesPerBurst = 8
)

// TestSlowQueueReader checks that a queue consumer that stops reading does not delay 50 other consumers. When it
// disconnects, the server closes its socket after limits.write_stall, and the others then receive its messages.
// Regression test for nats-io/nats-server#2488.
func TestSlowQueueReader(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t, "--limits-body", "256KiB", "--limits-pending-bytes", "1MiB", "--limits-write-stall", "1s")
	c := newSlowQueueFixture(t, srv)
	compareArrivalGaps(t, func() time.Duration { return c.run(t, 150, nil) }, func(round int) time.Duration {
		stalledConsumer := c.connectStalledConsumer(t)
		gap := c.run(t, 400, func() {
			stalledConsumer.SendCommand("DISCONNECT")
			poll.Until(t, func() error {
				if got := strings.Count(srv.Log(), "client.slow"); got < round {
					return fmt.Errorf("%d slow readers in the log, want %d", got, round)
				}
				return nil
			})
			c.drainStalledConsumer(t, stalledConsumer)
		})
		c.drainBulkQueue(t)
		return gap
	})
	if err := c.close(); err != nil {
		t.Error(err)
	}
}

// slowQueueFixture holds the 50 healthy consumers and the publisher, and records all deliveries.
type slowQueueFixture struct {
	srv       *testserver.Server
	publisher *rig.Client
	conns     []*stompclient.Conn
	group     errorGroup
	runNumber int

	mu        sync.Mutex
	isClosing bool              // guarded by mu
	gapMeters []arrivalGapMeter // guarded by mu; one per consumer, reset for each run
	// firstDeliveryCounts counts the deliveries without redelivered:true for each messageKey. It is guarded by mu.
	firstDeliveryCounts map[string]int
	firstErr            error // guarded by mu
}

func newSlowQueueFixture(t *testing.T, srv *testserver.Server) *slowQueueFixture {
	t.Helper()
	c := &slowQueueFixture{srv: srv, publisher: rig.Connect(t, srv.TCPAddr), firstDeliveryCounts: map[string]int{}, gapMeters: make([]arrivalGapMeter, healthyReaderCount)}
	for i := range healthyReaderCount {
		mode := [...]string{"auto", "client-individual"}[i%2]
		conn := rig.Connect(t, srv.TCPAddr)
		conn.SendFrameWithReceipt(rig.Subscribe("s", sharedQueue, "ack", mode))
		c.conns = append(c.conns, conn.Conn)
		c.group.start(func() error { return c.consume(i, conn.Conn) })
	}
	return c
}

// consume runs consumer i until the test closes its connection.
func (c *slowQueueFixture) consume(i int, conn *stompclient.Conn) error {
	for {
		f, err := conn.Expect("MESSAGE", 2*poll.Timeout)
		if err == nil {
			c.recordDelivery(sharedQueue, f, i)
			if ack, found := f.Lookup("ack"); found {
				err = conn.Send(stompclient.New("ACK", "id", ack))
			}
		}
		if err != nil {
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.isClosing {
				return nil
			}
			return fmt.Errorf("consumer %d: %w", i, err)
		}
	}
}

// recordDelivery records a delivered message. i is the index of the healthy consumer that received it, or -1 if another
// client received it.
func (c *slowQueueFixture) recordDelivery(queue string, f stompclient.Frame, i int) {
	round, number, err := parsePayload(f.Body)
	c.mu.Lock()
	defer c.mu.Unlock()
	key := messageKey(queue, round, number)
	isFlaggedRedelivered := f.Get("redelivered") == "true"
	// A redelivery may be recorded before the first delivery. This happens if the first delivery is still in the socket
	// of the consumer that stopped reading.
	firstDeliveryCount := c.firstDeliveryCounts[key]
	if !isFlaggedRedelivered {
		firstDeliveryCount++
	}
	c.firstDeliveryCounts[key] = firstDeliveryCount
	if err == nil && firstDeliveryCount > 1 {
		err = fmt.Errorf("%s was delivered twice without redelivered:true: %s", key, f)
	}
	if c.firstErr == nil {
		c.firstErr = err
	}
	if i >= 0 && !isFlaggedRedelivered {
		c.gapMeters[i].recordArrival()
	}
}

func messageKey(queue string, round, number int) string {
	return queue + " " + strconv.Itoa(round) + ":" + strconv.Itoa(number)
}

// waitForAll waits until every message that the current run sent to queue has been delivered.
func (c *slowQueueFixture) waitForAll(t *testing.T, queue string, count int) {
	t.Helper()
	poll.Until(t, func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.firstErr != nil {
			t.Fatal(c.firstErr)
		}
		for number := range count {
			key := messageKey(queue, c.runNumber, number)
			if _, found := c.firstDeliveryCounts[key]; !found {
				return fmt.Errorf("%s was not delivered", key)
			}
		}
		return nil
	})
}

// run sends burstCount bursts of messages to the shared queue, one per sendInterval. It then calls afterSending, if
// that is not nil, and waits until every message has been delivered.
//
// It returns the longest time between two deliveries to the same consumer, or between two receipts to the publisher.
func (c *slowQueueFixture) run(t *testing.T, burstCount int, afterSending func()) time.Duration {
	t.Helper()
	c.runNumber++
	start := time.Now()
	c.mu.Lock()
	for i := range c.gapMeters {
		c.gapMeters[i] = arrivalGapMeter{lastArrival: start}
	}
	c.mu.Unlock()
	receiptGapMeter := arrivalGapMeter{lastArrival: start}
	var group errorGroup
	group.start(func() error { return c.publish(burstCount) })
	group.start(func() error {
		for number := range burstCount * messagesPerBurst {
			f, err := c.publisher.Read(poll.Timeout)
			if want := fmt.Sprint(number); err != nil || f.Command != "RECEIPT" || f.Get("receipt-id") != want {
				return unexpectedReadError(f, err, "the receipt "+want)
			}
			receiptGapMeter.recordArrival()
		}
		return nil
	})
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	maxGap := receiptGapMeter.maxGap
	c.mu.Lock()
	for i := range c.gapMeters {
		// A gap is measured only when the next message arrives. Pretend that a message arrives now, so that the time
		// since the consumer's last message is measured too.
		c.gapMeters[i].recordArrival()
		maxGap = max(maxGap, c.gapMeters[i].maxGap)
	}
	c.mu.Unlock()
	if afterSending != nil {
		afterSending()
	}
	c.waitForAll(t, sharedQueue, burstCount*messagesPerBurst)
	return maxGap
}

func (c *slowQueueFixture) publish(burstCount int) error {
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for number := range burstCount * messagesPerBurst {
		f := rig.Send(sharedQueue, makeNumberedPayload(256, c.runNumber, number), "receipt", fmt.Sprint(number))
		if err := c.publisher.Send(f); err != nil {
			return fmt.Errorf("publishing: %w", err)
		}
		if number%messagesPerBurst == messagesPerBurst-1 {
			<-tick.C
		}
	}
	return nil
}

// connectStalledConsumer connects a consumer that does not read. Messages from the bulk queue fill its socket.
func (c *slowQueueFixture) connectStalledConsumer(t *testing.T) *rig.Client {
	t.Helper()
	for number := range bulkMessageCount {
		f := rig.Send(bulkQueue, makeNumberedPayload(bulkBodySize, c.runNumber+1, number))
		if number == bulkMessageCount-1 {
			c.publisher.SendFrameWithReceipt(f)
		} else if err := c.publisher.Send(f); err != nil {
			t.Fatal(err)
		}
	}
	stalledConsumer := rig.Connect(t, c.srv.TCPAddr)
	stalledConsumer.SendFrameWithReceipt(rig.Subscribe("shared", sharedQueue, "ack", "auto"))
	stalledConsumer.SendFrame(rig.Subscribe("bulk", bulkQueue, "ack", "auto", "prefetch-count", "1000"))
	return stalledConsumer
}

// drainStalledConsumer records the messages that reached the socket of the stalled consumer before it was closed.
func (c *slowQueueFixture) drainStalledConsumer(t *testing.T, stalledConsumer *rig.Client) {
	t.Helper()
	for {
		f, err := stalledConsumer.Expect("MESSAGE", poll.Timeout)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the connection of a reader that was too slow is still open")
		}
		if err != nil {
			return // The connection was closed, possibly in the middle of a frame.
		}
		queue := sharedQueue
		if f.Get("subscription") == "bulk" {
			queue = bulkQueue
		}
		c.recordDelivery(queue, f, -1)
	}
}

// drainBulkQueue consumes the messages that the stalled consumer left in the bulk queue.
func (c *slowQueueFixture) drainBulkQueue(t *testing.T) {
	t.Helper()
	consumer := rig.Connect(t, c.srv.TCPAddr)
	defer consumer.Close()
	consumer.SendFrameWithReceipt(rig.Subscribe("bulk", bulkQueue))
	var group errorGroup
	group.start(func() error {
		for {
			f, err := consumer.Expect("MESSAGE", poll.Timeout)
			if err != nil {
				return nil //nolint:nilerr // The connection is closed below, once all messages have arrived.
			}
			c.recordDelivery(bulkQueue, f, -1)
		}
	})
	c.waitForAll(t, bulkQueue, bulkMessageCount)
	_ = consumer.Close()
	if err := group.wait(); err != nil {
		t.Error(err)
	}
}

func (c *slowQueueFixture) close() error {
	c.mu.Lock()
	c.isClosing = true
	c.mu.Unlock()
	for _, conn := range c.conns {
		_ = conn.Close()
	}
	return errors.Join(c.group.wait(), c.firstErr)
}
