package soak_test

import (
	"bytes"
	"errors"
	"fmt"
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

// largeBodyBytes is the size in bytes of the bodies in TestMemoryHeld, slightly below limits.body.
const largeBodyBytes = 4_000_000

// TestMemoryHeld has clients occupy far more memory than memory_limit with incomplete frames, slow uploads and open
// transactions. It checks that:
//   - a well-behaved publisher is delayed only for a bounded time,
//   - a consumer that keeps reading stays connected, and
//   - the offending clients receive only a RECEIPT or an ERROR that names memory_limit.
func TestMemoryHeld(t *testing.T) {
	tier.Long(t)
	for _, tt := range []struct {
		name          string
		clientCount   int
		holdMemory    func(srv *testserver.Server, stop <-chan struct{}) error
		wantRejection bool // The server must disconnect at least one client.
	}{
		{"half SENDs", 10, holdIncompleteSend(0), true},
		{"half SENDs that grow by one byte per second", 10, holdIncompleteSend(time.Second), true},
		{"half SENDs over WebSocket", 10, holdIncompleteSendOverWebSocket, true},
		{"transactions", 10, holdTransaction, true},
		{"many small incomplete SENDs", 800, holdSmallIncompleteSend, true},
		{"slow uploads", 20, uploadSlowly, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			srv := testserver.Start(t, "--memory-limit", "64MiB")
			stop := make(chan struct{})
			var wellBehavedClients, memoryHoldingClients errorGroup
			ready := new(sync.WaitGroup)
			ready.Add(2)
			wellBehavedClients.start(func() error { return runHealthyPublisher(srv, ready, stop) })
			wellBehavedClients.start(func() error { return runHealthyConsumer(srv, ready, stop) })
			ready.Wait()
			start := time.Now()
			for range tt.clientCount {
				memoryHoldingClients.start(func() error { return tt.holdMemory(srv, stop) })
			}
			if tt.wantRejection {
				poll.Until(t, func() error {
					if readIntMetric(t, srv, "natstomp_errors_total{reason=\"memory_limit\"}") == 0 {
						return errors.New("no client was rejected for memory_limit")
					}
					return nil
				})
				time.Sleep(time.Until(start.Add(12 * time.Second))) // Keep the load up for 12 s in total.
				close(stop)
			}
			if err := memoryHoldingClients.wait(); err != nil {
				t.Error(err)
			}
			if !tt.wantRejection {
				close(stop)
			}
			if err := wellBehavedClients.wait(); err != nil {
				t.Errorf("well-behaved clients: %v", err)
			}
		})
	}
}

// runHealthyPublisher sends to a topic and receives its own messages until stop is closed.
func runHealthyPublisher(srv *testserver.Server, ready *sync.WaitGroup, stop <-chan struct{}) error {
	c, err := rig.Open(srv.TCPAddr)
	if err == nil {
		err = c.Confirm(rig.Subscribe("1", "/topic/beside"), poll.Timeout)
	}
	ready.Done()
	for n := 0; err == nil; n++ {
		select {
		case <-stop:
			return c.Close()
		default:
		}
		if err = c.Send(rig.Send("/topic/beside", fmt.Append(nil, n))); err == nil {
			_, err = c.Expect("MESSAGE", poll.Timeout)
		}
	}
	return fmt.Errorf("a publisher: %w", err)
}

// runHealthyConsumer is a well-behaved client that reads large messages from a queue. It reads only 2 MB/s, so the
// server always has output buffered for it.
func runHealthyConsumer(srv *testserver.Server, ready *sync.WaitGroup, stop <-chan struct{}) error {
	const size, messageCount = 50_000, 2_000
	c, err := rig.Open(srv.TCPAddr)
	for i := 0; i < messageCount && err == nil; i++ {
		f := rig.Send("/queue/beside", bytes.Repeat([]byte("x"), size))
		if err = c.Send(f); err == nil && i%100 == 0 {
			err = c.Confirm(f, poll.Timeout)
		}
	}
	if err == nil {
		// Wait for the SUBSCRIBE receipt, which shows that the server has read this client's SENDs. Until then, the
		// server treats the client as a publisher and may stop reading from it when memory is low.
		err = c.Confirm(rig.Subscribe("1", "/queue/beside"), poll.Timeout)
	}
	ready.Done()
	tick := time.NewTicker(25 * time.Millisecond)
	defer tick.Stop()
	for i := 0; err == nil && i < messageCount; i++ {
		select {
		case <-stop:
			return c.Close()
		case <-tick.C:
		}
		_, err = c.Expect("MESSAGE", poll.Timeout)
	}
	if err == nil {
		return c.Close() // The consumer has emptied the queue before the test finished.
	}
	return fmt.Errorf("a consumer that reads: %w", err)
}

// expectMemoryLimitError waits for an ERROR that names memory_limit. If stop is closed first, it closes c and returns
// nil.
func expectMemoryLimitError(c *stompclient.Conn, stop <-chan struct{}) error {
	result := make(chan error, 1)
	go func() {
		f, err := c.Expect("ERROR", time.Minute)
		if err == nil && !strings.Contains(f.Get("message"), "memory_limit") {
			err = fmt.Errorf("the ERROR does not name memory_limit: %s", f)
		}
		result <- err
	}()
	select {
	case err := <-result:
		return err
	case <-stop: // The test ended before the server disconnected this client.
		_ = c.Close()
		<-result //nolint:errcheck // The read fails because the socket was just closed.
		return nil
	}
}

// incompleteSendFrame returns a SEND frame that announces largeBodyBytes bytes but lacks the last 100,000 of them. The
// frame is built once, because hundreds of clients send it.
var incompleteSendFrame = sync.OnceValue(func() []byte {
	frameHeader := fmt.Appendf(nil, "SEND\ndestination:/topic/half\ncontent-length:%d\n\n", largeBodyBytes)
	return append(frameHeader, bytes.Repeat([]byte("x"), largeBodyBytes-100_000)...)
})

// holdIncompleteSend returns a client that sends most of a SEND. If interval is positive, the client then sends one
// more byte per interval.
func holdIncompleteSend(interval time.Duration) func(*testserver.Server, <-chan struct{}) error {
	return func(srv *testserver.Server, stop <-chan struct{}) error {
		c, err := rig.Open(srv.TCPAddr)
		if err != nil {
			return err
		}
		go func() {
			for _, err := c.NetConn().Write(incompleteSendFrame()); err == nil && interval > 0; _, err = c.NetConn().Write([]byte("x")) {
				time.Sleep(interval)
			}
		}()
		return expectMemoryLimitError(c, stop)
	}
}

func holdIncompleteSendOverWebSocket(srv *testserver.Server, stop <-chan struct{}) error {
	c, err := stompclient.DialWebSocket(srv.WebSocketURL)
	if err == nil {
		_, err = c.Connect("1.2")
	}
	if err != nil {
		return err
	}
	go c.NetConn().Write(incompleteSendFrame()) //nolint:errcheck // The server may close the connection.
	return expectMemoryLimitError(c, stop)
}

// holdTransaction fills a transaction to just below limits.transaction_bytes and never commits it.
func holdTransaction(srv *testserver.Server, stop <-chan struct{}) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	go func() {
		err := c.Send(rig.Frame("BEGIN", "transaction", "t"))
		for range 15 {
			if err == nil {
				err = c.Send(rig.Send("/queue/held", bytes.Repeat([]byte("x"), 1_000_000), "transaction", "t"))
			}
		}
	}()
	return expectMemoryLimitError(c, stop)
}

// holdSmallIncompleteSend sends the first 60,000 bytes of a SEND.
func holdSmallIncompleteSend(srv *testserver.Server, stop <-chan struct{}) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	go c.NetConn().Write(incompleteSendFrame()[:60_000]) //nolint:errcheck // The server may close the connection.
	return expectMemoryLimitError(c, stop)
}

// uploadSlowly sends 4 MB over 8 s and expects a RECEIPT or an ERROR that names memory_limit.
func uploadSlowly(srv *testserver.Server, _ <-chan struct{}) error {
	const chunkCount = 80
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	sendDone := make(chan struct{})
	go func() {
		defer close(sendDone)
		data := rig.Send("/queue/uploads", bytes.Repeat([]byte("x"), largeBodyBytes), "receipt", "r").Encode("1.2")
		for chunkSize := len(data) / chunkCount; len(data) > 0; data = data[min(chunkSize, len(data)):] {
			if _, err := c.NetConn().Write(data[:min(chunkSize, len(data))]); err != nil {
				return
			}
			time.Sleep(8 * time.Second / chunkCount)
		}
	}()
	f, err := c.Read(3 * time.Minute)
	_ = c.Close()
	<-sendDone
	switch {
	case err != nil:
		return fmt.Errorf("an upload: %w", err)
	case f.Command == "RECEIPT", f.Command == "ERROR" && strings.Contains(f.Get("message"), "memory_limit"):
		return nil
	}
	return fmt.Errorf("an upload: got %s", f)
}
