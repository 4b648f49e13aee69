package soak_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	transactionRoundCount = 100
	sendsPerTransaction   = 3
	txTopic               = "/topic/tx/shared"
)

// TestSameLoginSameTransaction checks that two connections with the same login are isolated from each other. For 100
// rounds both use the same transaction, receipt and subscription IDs. No frame may be lost or reach the wrong
// connection.
func TestSameLoginSameTransaction(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	clients := []*txClient{{name: "one"}, {name: "two"}}
	for _, c := range clients {
		c.conn = rig.Connect(t, srv.TCPAddr, "login", "svc", "passcode", "secret", "host", "/", "client-id", "same").Conn
		c.queue = "/queue/tx/" + c.name
		for _, f := range []stompclient.Frame{
			rig.Subscribe("s", c.queue, "ack", "client-individual", "prefetch-count", "1000"),
			rig.Subscribe("t", txTopic),
		} {
			if err := c.sendAndConfirm(f); err != nil {
				t.Fatal(err)
			}
		}
	}
	var group errorGroup
	for _, c := range clients {
		group.start(func() error {
			for round := range transactionRoundCount {
				if err := c.runRound(round); err != nil {
					return fmt.Errorf("connection %s, round %d: %w", c.name, round, err)
				}
			}
			return nil
		})
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	for _, c := range clients {
		if err := c.readAndCheckCommitted(clients); err != nil {
			t.Errorf("connection %s: %v", c.name, err)
		}
	}
	if t.Failed() {
		return
	}
	checkQueueState(t, srv, clients)
}

// txClient is one of the two connections of TestSameLoginSameTransaction.
type txClient struct {
	conn  *stompclient.Conn
	name  string
	queue string

	committedBodies []string // bodies of committed SENDs, in order
	queueBodies     []string // bodies received from the queue
	topicBodies     []string // bodies received from the topic
	unackedIDs      []string // ack IDs of unacked messages
}

// sendAndConfirm sends the frames in one write, each with receipt:0, and waits for all receipts. It records the
// messages that arrive meanwhile.
func (c *txClient) sendAndConfirm(frames ...stompclient.Frame) error {
	var buf bytes.Buffer
	for _, f := range frames {
		f.Headers = append(f.Headers[:len(f.Headers):len(f.Headers)], stompclient.Header{Name: "receipt", Value: "0"})
		buf.Write(f.Encode("1.2"))
	}
	if err := c.conn.Write(buf.Bytes()); err != nil {
		return err
	}
	for range frames {
		for {
			f, err := c.conn.Read(poll.Timeout)
			if err != nil {
				return fmt.Errorf("waiting for the receipts of %v: %w", frames, err)
			}
			if f.Command == "RECEIPT" && f.Get("receipt-id") == "0" {
				break
			}
			if err := c.recordMessage(f); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordMessage records f, which must be the first delivery of a MESSAGE.
func (c *txClient) recordMessage(f stompclient.Frame) error {
	switch {
	case f.Command == "MESSAGE" && f.Get("subscription") == "s":
		c.queueBodies = append(c.queueBodies, string(f.Body))
		c.unackedIDs = append(c.unackedIDs, f.Get("ack"))
		if f.Get("redelivered") != "" {
			return fmt.Errorf("got %s, which was never requeued", f)
		}
		return nil
	case f.Command == "MESSAGE" && f.Get("subscription") == "t":
		c.topicBodies = append(c.topicBodies, string(f.Body))
		return nil
	}
	return fmt.Errorf("got %s, want a MESSAGE or a RECEIPT", f)
}

// runRound commits or aborts one transaction. The transaction contains either ACKs, or SENDs to the client's queue and
// to the topic.
func (c *txClient) runRound(n int) error {
	frames := []stompclient.Frame{stompclient.New("BEGIN", "transaction", "tx-1")}
	var bodies []string
	if n%4 == 3 {
		for _, id := range c.unackedIDs {
			frames = append(frames, stompclient.New("ACK", "id", id, "transaction", "tx-1"))
		}
	} else {
		for i := range sendsPerTransaction {
			body := fmt.Sprintf("%s %d %d", c.name, n, i)
			bodies = append(bodies, body)
			frames = append(frames,
				rig.Send(c.queue, []byte(body), "transaction", "tx-1"), rig.Send(txTopic, []byte(body), "transaction", "tx-1"))
		}
	}
	finalCommand, shouldCommit := "ABORT", n%5 != 2
	if shouldCommit {
		finalCommand = "COMMIT"
	}
	frames = append(frames, stompclient.New(finalCommand, "transaction", "tx-1"))
	ackedCount := len(c.unackedIDs)
	if n%2 == 0 {
		if err := c.sendAndConfirm(frames...); err != nil {
			return err
		}
	} else {
		for _, f := range frames {
			if err := c.sendAndConfirm(f); err != nil {
				return err
			}
		}
	}
	if shouldCommit {
		c.committedBodies = append(c.committedBodies, bodies...)
		if n%4 == 3 {
			c.unackedIDs = c.unackedIDs[ackedCount:]
		}
	}
	return nil
}

// readAndCheckCommitted reads until the committed messages of both clients have arrived, and checks their content and
// order.
func (c *txClient) readAndCheckCommitted(clients []*txClient) error {
	wantTopicMessageCount := 0
	for _, other := range clients {
		wantTopicMessageCount += len(other.committedBodies)
	}
	for len(c.queueBodies) < len(c.committedBodies) || len(c.topicBodies) < wantTopicMessageCount {
		f, err := c.conn.Read(poll.Timeout)
		if err != nil {
			return fmt.Errorf("%d of %d from the queue, %d of %d from the topic: %w",
				len(c.queueBodies), len(c.committedBodies), len(c.topicBodies), wantTopicMessageCount, err)
		}
		if err := c.recordMessage(f); err != nil {
			return err
		}
	}
	if !slices.Equal(c.queueBodies, c.committedBodies) {
		return fmt.Errorf("got from its queue %q, want %q", c.queueBodies, c.committedBodies)
	}
	for _, other := range clients {
		var got []string
		for _, body := range c.topicBodies {
			if bytes.HasPrefix([]byte(body), []byte(other.name+" ")) {
				got = append(got, body)
			}
		}
		if !slices.Equal(got, other.committedBodies) {
			return fmt.Errorf("got from the topic %q, want %q", got, other.committedBodies)
		}
	}
	// Check that tx-1 is closed by beginning it again, which fails for an open transaction. Any unexpected message that
	// arrives before the receipts is recorded, and fails the check below.
	if err := c.sendAndConfirm(stompclient.New("BEGIN", "transaction", "tx-1"), stompclient.New("ABORT", "transaction", "tx-1")); err != nil {
		return err
	}
	if len(c.queueBodies) != len(c.committedBodies) || len(c.topicBodies) != wantTopicMessageCount {
		return fmt.Errorf("got more: %q, %q", c.queueBodies, c.topicBodies)
	}
	return nil
}

// checkQueueState checks with a native client that each queue holds exactly the unacked messages of its client.
func checkQueueState(t *testing.T, srv *testserver.Server, clients []*txClient) {
	t.Helper()
	_, js := natstest.Connect(t, srv.NATSURL)
	for _, c := range clients {
		ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
		defer cancel()
		s, err := js.Stream(ctx, rig.QueueStream("tx."+c.name))
		if err != nil {
			t.Fatal(err)
		}
		// Each committed transaction with SENDs has stored its messages and one marker.
		wantLastSeq := uint64(len(c.committedBodies) + len(c.committedBodies)/sendsPerTransaction)
		got, lastSeq, want := rig.QueueLength(t, js, "tx."+c.name), s.CachedInfo().State.LastSeq, len(c.unackedIDs)
		if got != uint64(want) || lastSeq != wantLastSeq {
			t.Errorf("queue of %s: %d messages of %d ever, want %d of %d", c.name, got, lastSeq, want, wantLastSeq)
		}
		if info := consumerInfo(t, js, "tx."+c.name); info.NumAckPending != want {
			t.Errorf("queue of %s: %d messages held, want %d", c.name, info.NumAckPending, want)
		}
	}
}
