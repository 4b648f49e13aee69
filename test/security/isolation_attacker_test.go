//go:build linux

package security_test

import (
	"bytes"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// attackerDialer connects from a different address than ann does. Only Linux has a second loopback address by default.
var attackerDialer = net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}, Timeout: poll.Timeout, Control: choosePortOnConnect}

// choosePortOnConnect keeps bind from searching for a free port. With thousands of sockets, that search takes seconds
// of CPU time, which would delay ann's clients.
func choosePortOnConnect(_, _ string, c syscall.RawConn) (err error) {
	controlErr := c.Control(func(fd uintptr) { err = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) })
	return errors.Join(controlErr, err)
}

// attacker is the hostile user eve. The server may refuse anything that she does, so an ERROR does not fail the test.
// Her connections stay open until the test ends. The methods are safe for concurrent use.
type attacker struct {
	t          testing.TB
	srv        *testserver.Server
	background sync.WaitGroup // Background tasks must end when their connection is closed.

	mu            sync.Mutex
	sockets       []net.Conn     // guarded by mu
	errorsByText  map[string]int // guarded by mu; counts the ERROR frames
	acceptedCount int            // guarded by mu; counts the RECEIPT frames
}

func newAttacker(t testing.TB, srv *testserver.Server) *attacker {
	e := &attacker{t: t, srv: srv, errorsByText: make(map[string]int)}
	t.Cleanup(func() {
		for _, nc := range e.sockets {
			_ = nc.Close() // The socket may already be closed.
		}
		e.background.Wait()
		if t.Failed() || testing.Verbose() {
			t.Logf("the attacker got %d receipts and these errors: %v", e.acceptedCount, e.errorsByText)
		}
	})
	return e
}

// dial opens a socket to addr.
func (e *attacker) dial(addr string) (net.Conn, error) {
	nc, err := attackerDialer.Dial("tcp", addr)
	if err == nil {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.sockets = append(e.sockets, nc)
	}
	return nc, err
}

// login opens a session. Call it only from the test's goroutine.
func (e *attacker) login() *stompclient.Conn {
	e.t.Helper()
	nc, err := e.dial(e.srv.TCPAddr)
	if err != nil {
		e.t.Fatal(err)
	}
	c := stompclient.NewConn(nc)
	if _, err := c.Connect("1.2", "login", "eve", "passcode", password); err != nil {
		e.t.Fatal(err)
	}
	return c
}

// try sends frames and reports whether the last one got a RECEIPT. It discards messages, and closes c after a failure.
func (e *attacker) try(c *stompclient.Conn, frames ...stompclient.Frame) bool {
	for i, f := range frames {
		if i == len(frames)-1 {
			f.Headers = append([]stompclient.Header{{Name: "receipt", Value: "r"}}, f.Headers...)
		}
		if c.Send(f) != nil {
			break // The ERROR may still be readable.
		}
	}
	f, err := c.Read(poll.Timeout)
	for err == nil && f.Command == "MESSAGE" {
		f, err = c.Read(poll.Timeout)
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case err != nil:
		e.errorsByText["no response"]++
	case f.Command == "RECEIPT":
		e.acceptedCount++
		return true
	default:
		text := f.Get("message")
		e.errorsByText[text[:min(len(text), 120)]]++
	}
	_ = c.Close() // The server has closed the connection, too.
	return false
}

// encodeTransaction returns a BEGIN for the transaction "t", followed by frames in that transaction. Reusing the result
// avoids encoding large frames again. The test process also runs ann's clients, so the attacker must not keep it busy.
func encodeTransaction(frames ...stompclient.Frame) []byte {
	encoded := rig.Frame("BEGIN", "transaction", "t").Encode("1.2")
	for _, f := range frames {
		f.Headers = append([]stompclient.Header{{Name: "transaction", Value: "t"}}, f.Headers...)
		encoded = append(encoded, f.Encode("1.2")...)
	}
	return encoded
}

// tryTransaction sends the result of encodeTransaction, and then calls try with frames, which must end the transaction.
func (e *attacker) tryTransaction(c *stompclient.Conn, encoded []byte, frames ...stompclient.Frame) bool {
	_ = c.Write(encoded) // If the server has closed the connection, try reads its ERROR.
	return e.try(c, frames...)
}

// commitConcurrently commits the same frames on count connections at once, and waits for the responses.
func (e *attacker) commitConcurrently(count int, frames ...stompclient.Frame) {
	var wg sync.WaitGroup
	encoded := encodeTransaction(frames...)
	for range count {
		c := e.login()
		wg.Go(func() { e.tryTransaction(c, encoded, rig.Frame("COMMIT", "transaction", "t")) })
	}
	wg.Wait()
}

// discardInput reads and discards everything that arrives on c, so that c is not closed as a slow consumer.
func (e *attacker) discardInput(c *stompclient.Conn) {
	e.background.Go(func() {
		_ = c.NetConn().SetReadDeadline(time.Time{}) // On an error, the next line returns at once.
		_, _ = io.Copy(io.Discard, c.NetConn())      // It ends when the connection is closed.
	})
}

// flood sends f in the background, in batches of batchSize frames with a pause between them.
func (e *attacker) flood(f stompclient.Frame, batchSize int, pause time.Duration) {
	c := e.login()
	batch := bytes.Repeat(f.Encode("1.2"), batchSize-1)
	e.background.Go(func() {
		for c.Write(batch) == nil && e.try(c, f) {
			time.Sleep(pause)
		}
	})
}
