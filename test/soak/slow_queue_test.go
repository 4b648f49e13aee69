package soak_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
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
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const burstCount, prefetch, writeStall = 100, 64, 10 * time.Second
		srv := testserver.Start(t, "--limits-body", "256KiB", "--limits-pending-bytes", "1MiB", "--limits-write-stall", writeStall.String())
		c := newSlowQueueFixture(t, srv)
		stalledConsumer := c.connectStalledConsumer(t)
		start := time.Now()
		for number := range burstCount * messagesPerBurst {
			c.publisher.SendFrameWithReceipt(rig.Send(sharedQueue, makeNumberedPayload(256, number)))
			if number%messagesPerBurst == 0 {
				time.Sleep(sendInterval)
			}
		}
		c.waitForCount(t, sharedQueue, burstCount*messagesPerBurst-prefetch)
		if delay := time.Since(start) - burstCount*sendInterval; delay > 5*time.Millisecond { // This allows for one poll.
			t.Errorf("the other clients were delayed by %v", delay)
		}
		stalledConsumer.SendCommand("DISCONNECT")
		time.Sleep(writeStall - time.Millisecond)
		if strings.Contains(srv.Log(), "client.slow") {
			t.Error("the consumer was closed before limits.write_stall")
		}
		// The blocked write has made some progress, so the server starts the timeout once more.
		time.Sleep(writeStall + 100*time.Millisecond)
		if !strings.Contains(srv.Log(), "client.slow") {
			t.Fatal("the consumer was not closed after twice limits.write_stall")
		}
		c.drainStalledConsumer(t, stalledConsumer)
		c.waitForCount(t, sharedQueue, burstCount*messagesPerBurst)
		c.drainBulkQueue(t)
		if err := c.close(); err != nil {
			t.Error(err)
		}
	})
}

// slowQueueFixture holds the 50 healthy consumers and the publisher, and records all deliveries.
type slowQueueFixture struct {
	srv       *testserver.Server
	publisher *rig.Client
	conns     []*stompclient.Conn
	group     errorGroup

	mu        sync.Mutex
	isClosing bool // guarded by mu
	// firstDeliveryCounts counts the deliveries without redelivered:true, by queue and number. It is guarded by mu.
	firstDeliveryCounts map[string]map[int]int
	firstErr            error // guarded by mu
}

func newSlowQueueFixture(t *testing.T, srv *testserver.Server) *slowQueueFixture {
	t.Helper()
	c := &slowQueueFixture{srv: srv, publisher: rig.Connect(t, srv.TCPAddr), firstDeliveryCounts: map[string]map[int]int{sharedQueue: {}, bulkQueue: {}}}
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
			c.recordDelivery(sharedQueue, f)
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

// recordDelivery records a delivered message.
func (c *slowQueueFixture) recordDelivery(queue string, f stompclient.Frame) {
	number, err := parsePayload(f.Body)
	c.mu.Lock()
	defer c.mu.Unlock()
	isFlaggedRedelivered := f.Get("redelivered") == "true"
	// A redelivery may be recorded before the first delivery. This happens if the first delivery is still in the socket
	// of the consumer that stopped reading.
	firstDeliveryCount := c.firstDeliveryCounts[queue][number]
	if !isFlaggedRedelivered {
		firstDeliveryCount++
	}
	c.firstDeliveryCounts[queue][number] = firstDeliveryCount
	if err == nil && firstDeliveryCount > 1 {
		err = fmt.Errorf("delivered twice without redelivered:true: %s", f)
	}
	if c.firstErr == nil {
		c.firstErr = err
	}
}

// waitForCount waits until at least count different messages of queue have been delivered.
func (c *slowQueueFixture) waitForCount(t *testing.T, queue string, count int) {
	t.Helper()
	poll.Equal(t, "the delivered messages of "+queue, func() (got, want any) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return min(len(c.firstDeliveryCounts[queue]), count), count
	})
}

// connectStalledConsumer connects a consumer that does not read. Messages from the bulk queue fill its socket.
func (c *slowQueueFixture) connectStalledConsumer(t *testing.T) *rig.Client {
	t.Helper()
	fillQueue(t, c.publisher, bulkQueue, bulkMessageCount, bulkBodySize)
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
		c.recordDelivery(queue, f)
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
			c.recordDelivery(bulkQueue, f)
		}
	})
	c.waitForCount(t, bulkQueue, bulkMessageCount)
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
