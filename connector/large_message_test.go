package connector_test

import (
	"bytes"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestLargeMessageAfterSmallMessages(t *testing.T) {
	t.Parallel()
	srv := startNode(t, nil)
	producer, c := srv.dial(), srv.dial()
	c.subscribe("/queue/large", "auto")
	for _, smallCount := range []int{10, 33, 45, 64, 90} {
		producer.sendConfirmed("/queue/large", append(numberedBodies(smallCount, 0), append([]byte(fmt.Sprint(smallCount, " ")), make([]byte, 2<<20)...))...)
		c.expectSequence(0, smallCount)
	}
}

// TestManyLargeMessageConsumersKeepNATSConnected checks that many consumers of large messages do not overload the NATS
// connection. All consumers fetch their messages over one connection, which the NATS server closes if too much data is
// pending.
func TestManyLargeMessageConsumersKeepNATSConnected(t *testing.T) {
	// This test does not run in parallel, because sending 100 MiB would slow down other tests.
	tier.Long(t)
	const consumerCount, queueCount, messageCount, bodySize = 150, 100, 1_600, 64 << 10
	srv := startNode(t, nil)
	producer := srv.dial()
	bodies := numberedBodies(messageCount, bodySize)
	for i, body := range bodies {
		producer.send(fmt.Sprint("/queue/k", i%queueCount), body)
	}
	// Receipts arrive in order, so the RECEIPT for this SEND also confirms that all earlier messages are stored.
	producer.sendConfirmed("/queue/victim", nil)
	clients := make([]*client, consumerCount)
	for i := range clients {
		clients[i] = srv.dial()
	}
	for i, c := range clients {
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", fmt.Sprint("/queue/k", i%queueCount), "ack", "client")
	}
	receivedNumbers := make(chan int, messageCount)
	var readersWG sync.WaitGroup
	for _, c := range clients {
		readersWG.Go(func() {
			for {
				f, err := c.Read(time.Minute)
				if err != nil {
					return // The test has closed the connection.
				}
				n, _, _ := bytes.Cut(f.Body, []byte(" "))
				i, err := strconv.Atoi(string(n))
				if err != nil {
					t.Errorf("got %.500s, want a message", f)
					i = -1
				}
				receivedNumbers <- i
			}
		})
	}
	seenNumbers := make(map[int]bool)
	for len(seenNumbers) < messageCount {
		select {
		case n := <-receivedNumbers:
			if n < 0 || seenNumbers[n] {
				t.Fatalf("message %d was delivered twice", n)
			}
			seenNumbers[n] = true
		case <-time.After(poll.Timeout):
			t.Fatalf("timed out after %s with %d of %d messages; the server logged\n%.2000s", poll.Timeout, len(seenNumbers), messageCount, srv.Log)
		}
	}
	for _, c := range clients {
		_ = c.Close() // This stops the client's reader goroutine.
	}
	readersWG.Wait()
	if text := srv.Log.String(); strings.Contains(text, "disconnected from NATS") {
		t.Errorf("the server logged\n%.2000s", text)
	}
}

// TestStalledClientMemoryIsBounded checks the server's memory use for a client that has many subscriptions and does not
// read. All its subscriptions together may hold only limits.unacked_bytes of messages, plus a few messages that were
// already in flight. The test uses large messages, so one message per subscription would far exceed that limit.
func TestStalledClientMemoryIsBounded(t *testing.T) {
	// This test does not run in parallel, because other tests would distort its heap measurement.
	const (
		subscriptionCount = 100
		bodySize          = 4<<20 - 100
		maxUnackedBytes   = 16<<20 + 4*bodySize // limits.unacked_bytes, plus the large messages that may be in flight.
	)
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Limits.Body = bodySize
	})
	producer, unaffectedClient := srv.dial(), srv.dial()
	body := make([]byte, bodySize)
	for range 40 {
		producer.sendConfirmed("/queue/big", body)
	}
	unaffectedClient.subscribe("/queue/victim", "auto")
	heapBefore := heapInUse()
	c := srv.dial()
	for i := range subscriptionCount {
		c.SendCommand("SUBSCRIBE", "id", fmt.Sprint(i), "destination", "/queue/big", "ack", "client")
	}
	poll.True(t, "the client's limit is used up", srv.TakeStarvedFlag)
	heapGrowth := 0
	for i := range 10 {
		producer.send("/queue/victim", []byte(fmt.Sprint(i)))
		unaffectedClient.expectSequence(i, i)
		heapGrowth = max(heapGrowth, heapInUse()-heapBefore)
		if _, unackedBytes := srv.MaxUnacked(); unackedBytes > maxUnackedBytes {
			t.Fatalf("the client has %d unacked bytes, want at most %d", unackedBytes, maxUnackedBytes)
		}
	}
	if want := 4 * maxUnackedBytes; heapGrowth > want {
		t.Errorf("the heap has grown by %d MiB, want at most %d", heapGrowth>>20, want>>20)
	}
}

// heapInUse runs the garbage collector and returns the size of the live heap in bytes.
func heapInUse() int {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}
