package soak_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// maxPendingReceipts is the number of SENDs that a producer of TestKill keeps in flight.
const maxPendingReceipts = 50

var killCountFlag = flag.Int("kills", 0,
	"number of kills per durability level in TestKill (0: 10 in the long tier, otherwise 3)")

// killCount returns the value of -kills, or the default for the current tier.
func killCount() int { return cmp.Or(*killCountFlag, tier.Pick(3, 10)) }

var killTestQueues = []string{"/queue/kill/one", "/queue/kill/two"}

// TestKill repeatedly kills the server and its embedded NATS server with SIGKILL under load. It checks that no
// receipted message is lost and that every redelivery has redelivered:true.
func TestKill(t *testing.T) {
	tier.Full(t)
	for _, level := range []string{"fsync", "os"} {
		t.Run(level, func(t *testing.T) { killUnderLoad(t, testserver.Start(t, "--nats-embedded-durability", level)) })
	}
}

func killUnderLoad(t *testing.T, srv *testserver.Server) {
	h := newDeliveryHistory()
	r := rand.New(rand.NewPCG(1, 2)) // A fixed seed is enough, because goroutine scheduling already makes every run different.
	for round := range killCount() {
		h.receiptCount(true)
		loadClients := startProducersAndConsumers(srv, h, round)
		minReceipts := 100 + r.IntN(1_000)
		poll.Until(t, func() error {
			if n := h.receiptCount(false); n < minReceipts {
				return fmt.Errorf("round %d: %d receipts, want %d", round, n, minReceipts)
			}
			return nil
		})
		srv.Kill()
		// Wait until all clients have read what is left in their sockets. Otherwise a redelivery after the restart
		// could be recorded before the first delivery.
		if err := loadClients.wait(); err != nil {
			t.Fatal(err)
		}
		if err := srv.Restart(); err != nil {
			t.Fatal(err)
		}
	}
	drainQueues(t, srv, h)
	h.check(t)
}

// startProducersAndConsumers starts producers and consumers that run until their connections are closed.
func startProducersAndConsumers(srv *testserver.Server, h *deliveryHistory, round int) *errorGroup {
	group := &errorGroup{}
	for i := range 3 {
		queue := killTestQueues[i%len(killTestQueues)]
		name := fmt.Sprintf("%s round %d producer %d", queue, round, i)
		group.start(func() error { return ignoreDisconnect(produceWithReceipts(srv, h, queue, name)) })
	}
	group.start(func() error {
		return ignoreDisconnect(produceTransactions(srv, h, killTestQueues[0], fmt.Sprintf("round %d", round)))
	})
	for i := range 6 {
		queue := killTestQueues[i%len(killTestQueues)]
		c := &randomAckConsumer{
			history: h, ackMode: []string{"client-individual", "client"}[i/2%2], prefetch: []int{10, 50, 200}[i%3],
			rand: rand.New(rand.NewPCG(uint64(round), uint64(i))),
		}
		group.start(func() error { return ignoreDisconnect(c.run(srv, queue)) })
	}
	return group
}

// errProtocol marks incorrect behaviour of the server, as opposed to a connection that was closed by a kill.
var errProtocol = errors.New("protocol violation")

// protocolError returns an error that wraps errProtocol and describes the unexpected frame f.
func protocolError(f stompclient.Frame, want string) error {
	return fmt.Errorf("%w: got %s, want %s", errProtocol, f, want)
}

// ignoreDisconnect returns err if it wraps errProtocol, and nil for any other error.
func ignoreDisconnect(err error) error {
	if errors.Is(err, errProtocol) {
		return err
	}
	return nil
}

// produceWithReceipts sends messages, with maxPendingReceipts in flight, until the connection is closed.
func produceWithReceipts(srv *testserver.Server, h *deliveryHistory, queue, name string) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	body := func(n int) string { return fmt.Sprintf("%s message %d", name, n) }
	for n := 0; ; n++ {
		if n >= maxPendingReceipts {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				return err
			}
			want := body(n - maxPendingReceipts)
			if f.Command != "RECEIPT" || f.Get("receipt-id") != want {
				return protocolError(f, "the receipt "+want)
			}
			h.recordReceipt(want)
		}
		if err := c.Send(rig.Send(queue, []byte(body(n)), "receipt", body(n))); err != nil {
			return err
		}
	}
}

// produceTransactions commits one transaction after another until the connection is closed.
func produceTransactions(srv *testserver.Server, h *deliveryHistory, queue, name string) error {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	for n := 0; ; n++ {
		id := fmt.Sprintf("%s transaction %d", name, n)
		frames := stompclient.New("BEGIN", "transaction", "tx-1").Encode("1.2")
		var bodies []string
		for part := range 5 {
			body := fmt.Sprintf("%s part %d", id, part)
			bodies = append(bodies, body)
			frames = append(frames, rig.Send(queue, []byte(body), "transaction", "tx-1").Encode("1.2")...)
		}
		frames = append(frames, stompclient.New("COMMIT", "transaction", "tx-1", "receipt", id).Encode("1.2")...)
		h.recordCommit(bodies)
		if err := c.Write(frames); err != nil {
			return err
		}
		f, err := c.Read(poll.Timeout)
		if err != nil {
			return err
		}
		if f.Command != "RECEIPT" || f.Get("receipt-id") != id {
			return protocolError(f, "the receipt "+id)
		}
		for _, body := range bodies {
			h.recordReceipt(body)
		}
	}
}

// randomAckConsumer is a consumer that acks, nacks or holds each message at random.
type randomAckConsumer struct {
	history  *deliveryHistory
	ackMode  string
	prefetch int
	rand     *rand.Rand

	conn         *stompclient.Conn
	unackedCount int
}

func (c *randomAckConsumer) run(srv *testserver.Server, queue string) error {
	var err error
	if c.conn, err = rig.Open(srv.TCPAddr); err != nil {
		return err
	}
	defer c.conn.Close()
	if err := c.conn.Send(rig.Subscribe("c", queue, "ack", c.ackMode, "prefetch-count", fmt.Sprint(c.prefetch))); err != nil {
		return err
	}
	for {
		f, err := c.conn.Read(poll.Timeout)
		if err != nil {
			return err
		}
		if f.Command != "MESSAGE" {
			return protocolError(f, "a MESSAGE")
		}
		c.history.recordDelivery(f)
		if err := c.ackOrNackAtRandom(f); err != nil {
			return c.drainAfterWriteError(err)
		}
	}
}

// drainAfterWriteError reads and records the messages that are still in the socket after a write has failed. The server
// has already delivered these messages, so the history must include them. It returns err.
func (c *randomAckConsumer) drainAfterWriteError(err error) error {
	for {
		f, readErr := c.conn.Read(poll.Timeout)
		if readErr != nil {
			return err
		}
		if f.Command == "MESSAGE" {
			c.history.recordDelivery(f)
		}
	}
}

func (c *randomAckConsumer) ackOrNackAtRandom(f stompclient.Frame) error {
	id := f.Get("ack")
	switch randomPercent := c.rand.IntN(100); {
	case c.unackedCount < c.prefetch/2 && randomPercent < 10:
		c.unackedCount++
		return nil
	case randomPercent < 25:
		c.unackedCount = c.unackedCountAfterAck()
		return c.conn.Send(stompclient.New("NACK", "id", id, "x-delay", fmt.Sprint(c.rand.IntN(20))))
	case c.ackMode == "client" && randomPercent < 80:
		c.unackedCount++
		if c.unackedCount < c.prefetch/2 {
			return nil
		}
	}
	c.unackedCount = c.unackedCountAfterAck()
	return c.conn.Send(stompclient.New("ACK", "id", id))
}

// unackedCountAfterAck returns the number of messages that remain unacked after the latest message is acked or nacked.
// It is 0 with ack:client, where ACK and NACK are cumulative.
func (c *randomAckConsumer) unackedCountAfterAck() int {
	if c.ackMode == "client" {
		return 0
	}
	return c.unackedCount
}

// drainQueues consumes and acks all messages in killTestQueues.
func drainQueues(t *testing.T, srv *testserver.Server, h *deliveryHistory) {
	t.Helper()
	_, js := natstest.Connect(t, srv.NATSURL)
	var group errorGroup
	for _, queue := range killTestQueues {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrame(rig.Subscribe("d", queue, "ack", "client", "prefetch-count", "500"))
		group.start(func() error { return drainQueue(c.Conn, h) })
		channel := "kill." + queue[len("/queue/kill/"):]
		poll.Until(t, func() error {
			if n := rig.QueueLength(t, js, channel); n > 0 {
				return fmt.Errorf("%s still holds %d messages", queue, n)
			}
			return nil
		})
		_ = c.Close()
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
}

// drainQueue acks every message until the connection is closed.
func drainQueue(c *stompclient.Conn, h *deliveryHistory) error {
	for {
		f, err := c.Read(2 * poll.Timeout)
		if err != nil {
			return nil //nolint:nilerr // The test closes the connection when the queue is empty.
		}
		if f.Command != "MESSAGE" {
			return unexpectedReadError(f, nil, "a MESSAGE")
		}
		h.recordDelivery(f)
		if err := c.Send(stompclient.New("ACK", "id", f.Get("ack"))); err != nil {
			return nil //nolint:nilerr // The test closes the connection when the queue is empty.
		}
	}
}
