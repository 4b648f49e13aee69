package session

import (
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/metrics"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// noBackend lets a connection be created. All its other methods panic.
type noBackend struct{ backend.Backend }

func (noBackend) NewSender() backend.Sender { return nil }

// noOwner is the Owner of a connection that never gets past CONNECT.
type noOwner struct{ Owner }

func (noOwner) ReleaseUserSlot(*Conn) {}
func (noOwner) ReleaseSlot(*Conn)     {}

// newTestEnv returns an environment with the default limits. It has no NATS and no authentication, so CONNECT panics.
func newTestEnv() *Env {
	log := slog.New(slog.DiscardHandler)
	env := &Env{
		Limits: config.DefaultLimits(), Backend: noBackend{}, Logs: Logs{Log: log, Audit: log},
		NewHandle: func(*Conn) any { return nil }, RecordRefusal: func(admin.Refusal) {},
	}
	env.Metrics = metrics.New(metrics.Config{
		Sample:  func() metrics.Sample { return metrics.Sample{} },
		Reasons: clienterr.Reasons, Patterns: []string{router.Queues.String()},
	})
	return env
}

// newTestConn returns a connection on an in-memory pipe, and the client's end of the pipe.
func newTestConn(t *testing.T) (*Conn, net.Conn) {
	t.Helper()
	server, client := net.Pipe()
	t.Cleanup(func() { _ = client.Close() }) // It may be closed already.
	return NewConn(newTestEnv(), noOwner{}, server, nil, false), client
}

// run serves c until the test has read everything from its peer.
func run(t *testing.T, c *Conn, peer net.Conn) string {
	t.Helper()
	ended := make(chan struct{})
	go func() { defer close(ended); c.Serve() }()
	if err := peer.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(peer)
	if err != nil {
		t.Fatal(err)
	}
	<-ended
	return string(got)
}

func TestPanicEndsOneSessionWithAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		go func() { _, _ = io.WriteString(peer, "CONNECT\nreceipt:1\n\n\x00") }() // A failed write shows in what is read.
		got := run(t, c, peer)
		if !strings.HasPrefix(got, "ERROR\nmessage:internal error\n") || !strings.Contains(got, "\n\ninternal error\x00\n") {
			t.Errorf("got %q", got)
		}
	})
}

func TestPanicInDeliveryCutsTheConnection(t *testing.T) {
	c, _ := newTestConn(t)
	s := &subscription{conn: c, mode: ackIndividual}
	c.env = nil
	s.DeliverTopic([]byte("x"), false, "")
	if !c.failed.Load() {
		t.Error("the connection goes on")
	}
	if !c.mu.TryLock() {
		t.Error("the connection is locked")
	}
}

func TestConnectTimeoutIsExplained(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		c.env.Limits.ConnectTimeout = 50 * time.Millisecond
		c.read.Deadline = time.Now().Add(c.env.Limits.ConnectTimeout)
		go func() { _, _ = io.WriteString(peer, "CONNECT\n") }() // See above.
		if got := run(t, c, peer); !strings.Contains(got, "limits.connect_timeout (50ms)") {
			t.Errorf("got %q", got)
		}
	})
}

func TestSilentProbeGetsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		c.read.Deadline = time.Now().Add(20 * time.Millisecond)
		if got := run(t, c, peer); got != "" {
			t.Errorf("got %q", got)
		}
	})
}

func TestReceiptsLeaveInOrder(t *testing.T) {
	c, _ := newTestConn(t)
	c.version = frame.V12
	var numbers []uint64
	for _, id := range []string{"a", "", "b", "c"} {
		numbers = append(numbers, c.reserve(id, 10, nil))
	}
	read := func() string {
		text := flushOutbox(c)
		return strings.NewReplacer("RECEIPT\nreceipt-id:", "", "\n\n\x00\n", " ").Replace(text)
	}
	for _, step := range []struct {
		fill int
		want string
	}{{2, ""}, {0, "a "}, {1, "b "}, {3, "c "}} {
		c.settle(numbers[step.fill], nil)
		if got := read(); got != step.want {
			t.Errorf("after slot %d: got %q, want %q", step.fill, got, step.want)
		}
	}
	if c.receipts.Len() != 0 || c.receipts.Bytes != 0 {
		t.Errorf("%d slots, %d octets left", c.receipts.Len(), c.receipts.Bytes)
	}
}

func TestFailedFrameEndsTheReceipts(t *testing.T) {
	c, _ := newTestConn(t)
	c.version, c.connected = frame.V12, true
	a, b, d := c.reserve("a", 0, nil), c.reserve("b", 0, nil), c.reserve("d", 0, nil)
	c.settle(d, nil)
	c.settle(b, stream.ErrQueueFull)
	c.settle(a, nil)
	text := flushOutbox(c)
	want := "RECEIPT\nreceipt-id:a\n\n\x00\nERROR\nmessage:queue full\ncontent-type:text/plain;charset=utf-8\nreceipt-id:b\n" +
		"content-length:10\n\nqueue full\x00\n"
	if text != want {
		t.Errorf("got  %q\nwant %q", text, want)
	}
	if !c.out.Closed {
		t.Error("the outbox is open after an ERROR")
	}
	c.settle(d, nil) // Late answers of a failed session change nothing.
	if c.out.Pending() != 0 {
		t.Error("octets after the ERROR")
	}
}

func TestReserveWaitsForRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newTestConn(t)
		c.env.Limits.PublishWindow = 2
		first := c.reserve("", 0, nil)
		c.reserve("", 0, nil)
		third := make(chan uint64, 1)
		go func() { third <- c.reserve("", 0, nil) }()
		synctest.Wait()
		select {
		case <-third:
			t.Error("a third frame waits for NATS, the window is 2")
		default:
		}
		c.settle(first, nil)
		<-third
	})
}

func TestReceiptsForgetWhatIsAnswered(t *testing.T) {
	c, _ := newTestConn(t)
	c.version = frame.V12
	c.env.Limits.PublishWindow = 10
	open := []uint64{c.reserve("", 0, nil)}
	for range 100_000 {
		open = append(open, c.reserve("", 0, nil))
		c.settle(open[0], nil)
		open = open[1:]
	}
	if n := c.receipts.Capacity(); n > 8_192 {
		t.Errorf("the FIFO has grown to %d slots", n)
	}
}

// TestErrorReasons checks the reasons under which the session's own errors are counted.
func TestErrorReasons(t *testing.T) {
	for err, want := range map[error]string{
		errConnectionLimit: "connection_limit", errSlowConsumer: "slow_consumer", errTimeout: "internal",
	} {
		if got := clienterr.Reason(clienterr.From(err)); got != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}

// flushOutbox takes one burst from the outbox, marks it as written and returns its text.
func flushOutbox(c *Conn) string {
	burst := c.out.TakeBurst(nil)
	var text strings.Builder
	for _, chunk := range burst {
		text.Write(chunk.Data)
	}
	c.out.MarkWritten(burst, time.Time{})
	return text.String()
}
