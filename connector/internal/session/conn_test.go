package session

import (
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
)

// stubBackend implements just enough of Backend for NewConn. All methods except NewSender panic.
type stubBackend struct{ backend.Backend }

func (stubBackend) NewSender() backend.Sender { return nil }

// stubOwner is the Owner for tests whose connection never completes CONNECT.
type stubOwner struct{ Owner }

func (stubOwner) ReleaseUserSlot(*Conn)       {}
func (stubOwner) ReleaseConnectionSlot(*Conn) {}

// newTestEnv returns an environment with the default limits. It has no NATS and no authentication, so CONNECT panics.
func newTestEnv() *Env {
	log := slog.New(slog.DiscardHandler)
	env := &Env{Settings: Settings{Limits: config.DefaultLimits()}}
	env.Services = Services{
		Backend: stubBackend{}, Logs: Logs{Log: log, Audit: log},
		NewPublicSession: func(*Conn) any { return nil }, RecordRefusal: func(adminapi.Refusal) {},
	}
	env.Metrics = metrics.New(metrics.Config{
		Sample:       func() metrics.Sample { return metrics.Sample{} },
		ErrorReasons: clienterr.AllReasons, Patterns: []string{router.Queues.String()},
	})
	return env
}

// newTestConn returns a connection on an in-memory pipe, and the client's end of the pipe.
func newTestConn(t *testing.T) (*Conn, net.Conn) {
	t.Helper()
	server, client := net.Pipe()
	t.Cleanup(func() { _ = client.Close() }) // The test may already have closed the pipe.
	return NewConn(newTestEnv(), stubOwner{}, server, STOMP, nil), client
}

// serveAndReadAll serves c until it closes, and returns all that the client received.
func serveAndReadAll(t *testing.T, c *Conn, peer net.Conn) string {
	t.Helper()
	serveDone := make(chan struct{})
	c.Start(func() { close(serveDone) })
	if err := peer.SetReadDeadline(time.Now().Add(10 * time.Second)); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(peer)
	if err != nil {
		t.Fatal(err)
	}
	<-serveDone
	return string(got)
}

func TestPanicEndsOneSessionWithAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		// The write error can be ignored. If the write fails, the expected ERROR frame does not arrive and the test
		// fails.
		go func() { _, _ = io.WriteString(peer, "CONNECT\nreceipt:1\n\n\x00") }()
		got := serveAndReadAll(t, c, peer)
		if !strings.HasPrefix(got, "ERROR\nmessage:internal error\n") || !strings.Contains(got, "\n\ninternal error\x00\n") {
			t.Errorf("got %q", got)
		}
	})
}

func TestPanicInDeliveryAbortsConnection(t *testing.T) {
	t.Parallel()
	c, _ := newTestConn(t)
	s := &liveSubscription{subscription: subscription{conn: c, mode: ackIndividual}}
	c.env = nil
	s.DeliverTopic([]byte("x"), false, "")
	if !c.closing.Load() {
		t.Error("the connection is still open")
	}
	if !c.mu.TryLock() {
		t.Error("the connection is locked")
	}
}

func TestGapMakesSlowConsumer(t *testing.T) {
	t.Parallel()
	c, _ := newTestConn(t)
	s := &liveSubscription{subscription: subscription{conn: c}}
	c.env.Limits.SlowConsumer = "drop"
	if s.NotifyGap(7, topic.FanoutBehind); c.closing.Load() || s.droppedCount != 7 || c.env.Stats.SlowConsumerEvents.Load() != 7 {
		t.Errorf("%d drops were counted, want 7 and an open connection", s.droppedCount)
	}
	c.env.Limits.SlowConsumer = "close"
	if s.NotifyGap(1, topic.FanoutBehind); !errors.Is(c.closeErr, errFanoutBacklog) {
		t.Errorf("the connection was closed with %v", c.closeErr)
	}
}

func TestConnectTimeoutIsExplained(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		c.env.Limits.ConnectTimeout = 50 * time.Millisecond
		c.reader.ConnectDeadline = time.Now().Add(c.env.Limits.ConnectTimeout)
		// The write error can be ignored. If the write fails, the expected ERROR frame does not arrive and the test
		// fails.
		go func() { _, _ = io.WriteString(peer, "CONNECT\n") }()
		if got := serveAndReadAll(t, c, peer); !strings.Contains(got, "limits.connect_timeout (50ms)") {
			t.Errorf("got %q", got)
		}
	})
}

func TestPaddingDoesNotExtendConnectTimeout(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		c.reader.ConnectDeadline = time.Now().Add(50 * time.Millisecond)
		go func() {
			for err := error(nil); err == nil; time.Sleep(7 * time.Millisecond) {
				_, err = io.WriteString(peer, "\x00\n\x00")
			}
		}()
		if got := serveAndReadAll(t, c, peer); !strings.Contains(got, "limits.connect_timeout") {
			t.Errorf("got %q", got)
		}
		time.Sleep(time.Second) // Let the writing goroutine see that the pipe is closed.
	})
}

func TestPortProbeGetsNoErrorFrame(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, peer := newTestConn(t)
		c.reader.ConnectDeadline = time.Now().Add(20 * time.Millisecond)
		if got := serveAndReadAll(t, c, peer); got != "" {
			t.Errorf("got %q", got)
		}
	})
}

func TestReceiptsAreSentInOrder(t *testing.T) {
	t.Parallel()
	c, _ := newTestConn(t)
	c.version = frame.V12
	var slots []uint64
	for _, id := range []string{"a", "", "b", "c"} {
		slots = append(slots, c.reserveReceipt(id, 10, nil))
	}
	readReceiptIDs := func() string {
		text := flushOutbox(c)
		return strings.NewReplacer("RECEIPT\nreceipt-id:", "", "\n\n\x00\n", " ").Replace(text)
	}
	for _, step := range []struct {
		slotToComplete int
		want           string
	}{{2, ""}, {0, "a "}, {1, "b "}, {3, "c "}} {
		c.completeReceipt(slots[step.slotToComplete], nil)
		if got := readReceiptIDs(); got != step.want {
			t.Errorf("after slot %d: got %q, want %q", step.slotToComplete, got, step.want)
		}
	}
	if c.receipts.len() != 0 || c.receipts.pendingBytes != 0 {
		t.Errorf("%d slots, %d bytes left", c.receipts.len(), c.receipts.pendingBytes)
	}
}

func TestFailedFrameSuppressesLaterReceipts(t *testing.T) {
	t.Parallel()
	c, _ := newTestConn(t)
	c.version = frame.V12
	a, b, d := c.reserveReceipt("a", 0, nil), c.reserveReceipt("b", 0, nil), c.reserveReceipt("d", 0, nil)
	c.completeReceipt(d, nil)
	c.completeReceipt(b, stream.ErrQueueFull)
	c.completeReceipt(a, nil)
	text := flushOutbox(c)
	want := "RECEIPT\nreceipt-id:a\n\n\x00\nERROR\nmessage:queue full\ncontent-type:text/plain;charset=utf-8\nreceipt-id:b\n" +
		"content-length:10\n\nqueue full\x00\n"
	if text != want {
		t.Errorf("got  %q\nwant %q", text, want)
	}
	if !c.outbox.closed {
		t.Error("the outbox is open after an ERROR")
	}
	c.completeReceipt(d, nil) // Completing a frame after the connection has failed has no effect.
	if c.outbox.pendingBytes() != 0 {
		t.Error("bytes were queued after the ERROR")
	}
}

func TestReserveReceiptBlocksWhenWindowIsFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := newTestConn(t)
		c.env.Limits.PublishWindow = 2
		firstSlot := c.reserveReceipt("", 0, nil)
		c.reserveReceipt("", 0, nil)
		thirdSlot := make(chan uint64, 1)
		go func() { thirdSlot <- c.reserveReceipt("", 0, nil) }()
		synctest.Wait()
		select {
		case <-thirdSlot:
			t.Error("a third slot was reserved, although the window is 2")
		default:
		}
		c.completeReceipt(firstSlot, nil)
		<-thirdSlot
	})
}

func TestReceiptQueueReusesCompletedSlots(t *testing.T) {
	t.Parallel()
	c, _ := newTestConn(t)
	c.version = frame.V12
	c.env.Limits.PublishWindow = 10
	pendingSlots := []uint64{c.reserveReceipt("", 0, nil)}
	for range 100_000 {
		pendingSlots = append(pendingSlots, c.reserveReceipt("", 0, nil))
		c.completeReceipt(pendingSlots[0], nil)
		pendingSlots = pendingSlots[1:]
	}
	if n := cap(c.receipts.slots); n > 8_192 {
		t.Errorf("the FIFO has grown to %d slots", n)
	}
}

// TestErrorReasons checks the reasons under which the session's own errors are counted.
func TestErrorReasons(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]string{
		errSlowConsumer: "slow_consumer", clienterr.ErrReadTimeout: "internal",
	} {
		if got := clienterr.Reason(clienterr.From(err)); got != want {
			t.Errorf("%v: got %s, want %s", err, got, want)
		}
	}
}

// flushOutbox takes the next batch of frames from the outbox, marks it as written and returns its text.
func flushOutbox(c *Conn) string {
	burst := c.outbox.takeBurst()
	if burst == nil {
		return ""
	}
	var text strings.Builder
	for _, data := range burst.buffers {
		text.Write(data)
	}
	c.outbox.markWritten(burst, time.Time{})
	return text.String()
}
