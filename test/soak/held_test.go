package soak_test

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	// heldBody is the body that the clients of TestMemoryHeld send, little less than limits.body.
	heldBody = 4_000_000
	// heldPause is how long one SEND of others may wait meanwhile.
	heldPause = 10 * time.Second
)

// TestMemoryHeld has clients hold what only they can free, far more of it than memory_limit: frames that never end, or slowly,
// and transactions. A publisher beside them waits for a bounded time, whoever reads is not closed, and it ends for everybody:
// with a RECEIPT, or with an ERROR that names memory_limit.
func TestMemoryHeld(t *testing.T) {
	for _, c := range []struct {
		name    string
		holders int
		hold    func(srv *testserver.Server, stop <-chan struct{}) error
		forces  bool // somebody has to go
	}{
		{"half SENDs", 10, holdHalf(0), true},
		{"half SENDs that go on by an octet a second", 10, holdHalf(time.Second), true},
		{"half SENDs over WebSocket", 10, holdHalfWebSocket, true},
		{"transactions", 10, holdTransaction, true},
		{"many small halves", 800, holdSmall, true},
		{"slow uploads", 20, uploadSlowly, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			srv := testserver.Start(t, "--memory-limit", "64MiB")
			stop := make(chan struct{})
			var beside, holders crew
			var longest atomic.Int64
			ready := new(sync.WaitGroup)
			ready.Add(2)
			beside.launch(func() error { return publishBeside(srv, ready, stop, &longest) })
			beside.launch(func() error { return consumeBeside(srv, ready, stop) })
			ready.Wait()
			begun := time.Now()
			for range c.holders {
				holders.launch(func() error { return c.hold(srv, stop) })
			}
			if c.forces {
				poll.Until(t, func() error {
					if scrape(t, srv, "natstomp_errors_total{reason=\"memory_limit\"}") == 0 {
						return errors.New("nobody was told to go")
					}
					return nil
				})
				time.Sleep(time.Until(begun.Add(12 * time.Second))) // The others go on for so long.
				close(stop)
			}
			if err := holders.wait(); err != nil {
				t.Error(err)
			}
			if !c.forces {
				close(stop)
			}
			if err := beside.wait(); err != nil {
				t.Errorf("beside them: %v", err)
			}
			peak := srv.Memory(t, "VmHWM")
			t.Logf("%v: a SEND beside them took %v at most; %d MiB at the peak, %d refused, %d closed", time.Since(begun).Round(time.Millisecond),
				time.Duration(longest.Load()), peak>>20, scrape(t, srv, "natstomp_errors_total{reason=\"memory_limit\"}"), scrape(t, srv, "natstomp_memory_closed_total"))
			if got := time.Duration(longest.Load()); got > heldPause*slowness {
				t.Errorf("a SEND beside them took %v, want at most %v", got, heldPause)
			}
		})
	}
}

// publishBeside sends to a topic, and hears it, until stop is closed. It notes the longest time that took.
func publishBeside(srv *testserver.Server, ready *sync.WaitGroup, stop <-chan struct{}, longest *atomic.Int64) error {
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
		begun := time.Now()
		if err = c.Send(rig.Send("/topic/beside", fmt.Append(nil, n))); err == nil {
			_, err = c.Expect("MESSAGE", max(poll.Timeout, heldPause*slowness))
		}
		longest.Store(max(longest.Load(), int64(time.Since(begun))))
	}
	return fmt.Errorf("a publisher: %w", err)
}

// consumeBeside takes long messages off a queue, 2 MB a second, so that there is always much to be written to it.
func consumeBeside(srv *testserver.Server, ready *sync.WaitGroup, stop <-chan struct{}) error {
	const size, stored = 50_000, 2_000
	c, err := rig.Open(srv.TCPAddr)
	for i := 0; i < stored && err == nil; i++ {
		f := rig.Send("/queue/beside", bytes.Repeat([]byte("x"), size))
		if err = c.Send(f); err == nil && i%100 == 0 {
			err = c.Confirm(f, poll.Timeout)
		}
	}
	if err == nil {
		err = c.Confirm(rig.Subscribe("1", "/queue/beside"), poll.Timeout) // Until its SENDs are read it is a publisher, which may be paused.
	}
	ready.Done()
	tick := time.NewTicker(25 * time.Millisecond)
	defer tick.Stop()
	for i := 0; err == nil && i < stored; i++ {
		select {
		case <-stop:
			return c.Close()
		case <-tick.C:
		}
		_, err = c.Expect("MESSAGE", poll.Timeout)
	}
	if err == nil {
		return c.Close() // It has read all there is before the others were done.
	}
	return fmt.Errorf("a consumer that reads: %w", err)
}

// told is the end of a holder: it must be an ERROR that names memory_limit.
func told(c *stompclient.Conn, stop <-chan struct{}) error {
	answer := make(chan error, 1)
	go func() {
		f, err := c.Expect("ERROR", time.Minute)
		if err == nil && !strings.Contains(f.Get("message"), "memory_limit") {
			err = fmt.Errorf("the ERROR does not name memory_limit: %s", f)
		}
		answer <- err
	}()
	select {
	case err := <-answer:
		return err
	case <-stop: // It was no trouble.
		_ = c.Close()
		<-answer //nolint:errcheck // Of the socket that was closed here.
		return nil
	}
}

// half is the most of a SEND of heldBody octets. It is made once: hundreds of clients send it.
var half = sync.OnceValue(func() []byte {
	head := fmt.Appendf(nil, "SEND\ndestination:/topic/half\ncontent-length:%d\n\n", heldBody)
	return append(head, bytes.Repeat([]byte("x"), heldBody-100_000)...)
})

// holdHalf sends most of a SEND, and then an octet now and then, or nothing.
func holdHalf(each time.Duration) func(*testserver.Server, <-chan struct{}) error {
	return func(srv *testserver.Server, stop <-chan struct{}) error {
		c, err := rig.Open(srv.TCPAddr)
		if err != nil {
			return err
		}
		go func() {
			for _, err := c.NetConn().Write(half()); err == nil && each > 0; _, err = c.NetConn().Write([]byte("x")) {
				time.Sleep(each)
			}
		}()
		return told(c, stop)
	}
}

func holdHalfWebSocket(srv *testserver.Server, stop <-chan struct{}) error {
	c, err := stompclient.DialWebSocket(srv.WebSocketURL)
	if err == nil {
		_, err = c.Connect("1.2")
	}
	if err != nil {
		return err
	}
	go c.NetConn().Write(half()) //nolint:errcheck // the server may end it
	return told(c, stop)
}

// holdTransaction fills a transaction up to little below limits.transaction_bytes and does not commit it.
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
	return told(c, stop)
}

// holdSmall sends 60,000 octets of a SEND.
func holdSmall(srv *testserver.Server, stop <-chan struct{}) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	go c.NetConn().Write(half()[:60_000]) //nolint:errcheck // the server may end it
	return told(c, stop)
}

// uploadSlowly sends 4 MB over 8 s, and must get its RECEIPT, or be told why not.
func uploadSlowly(srv *testserver.Server, _ <-chan struct{}) error {
	const parts = 80
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		octets := rig.Send("/queue/uploads", bytes.Repeat([]byte("x"), heldBody), "receipt", "r").Encode("1.2")
		for part := len(octets) / parts; len(octets) > 0; octets = octets[min(part, len(octets)):] {
			if _, err := c.NetConn().Write(octets[:min(part, len(octets))]); err != nil {
				return
			}
			time.Sleep(8 * time.Second / parts)
		}
	}()
	f, err := c.Read(3 * time.Minute)
	_ = c.Close()
	<-sent
	switch {
	case err != nil:
		return fmt.Errorf("an upload: %w", err)
	case f.Command == "RECEIPT", f.Command == "ERROR" && strings.Contains(f.Get("message"), "memory_limit"):
		return nil
	}
	return fmt.Errorf("an upload: got %s", f)
}
