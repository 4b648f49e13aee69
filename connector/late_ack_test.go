package connector_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// startWithShortAckTimeout starts a server that requeues unacked messages after 3 s. A client can pass the returned
// headers to SUBSCRIBE to get an ack timeout of 10 minutes instead.
func startWithShortAckTimeout(t *testing.T) (srv *node, longAckWaitHeaders []string) {
	t.Helper()
	srv = startNode(t, func(cfg *connector.Config) {
		cfg.Queues.AckTimeout, cfg.Queues.RedeliveryDelay = 3*time.Second, 0
	})
	return srv, []string{"x-ack-wait", "600000"}
}

// TestLateAckIsAcceptedOnce checks that an ACK or NACK after the ack timeout is accepted, but does not affect the
// redelivery to another client. A second ACK or NACK for the same message is an error.
func TestLateAckIsAcceptedOnce(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"client", "client-individual"} {
		for _, command := range []string{"ACK", "NACK"} {
			t.Run(mode+" "+command, bubble.Wrap(func(t *testing.T) {
				srv, longAckWaitHeaders := startWithShortAckTimeout(t)
				producer, c, otherConsumer := srv.dial(), srv.dial(), srv.dial()
				c.subscribe("/queue/late", mode, "prefetch-count", "1")
				producer.sendConfirmed("/queue/late", []byte("0"))
				firstDelivery := c.ExpectFrame("MESSAGE")
				otherConsumer.subscribe("/queue/late", "client-individual", longAckWaitHeaders...)
				// The message is redelivered to the other consumer when the first client's ack timeout expires.
				redelivery := otherConsumer.ExpectFrame("MESSAGE")
				if got, want := redelivery.Get("redelivered"), "true"; got != want {
					t.Errorf("redelivered:%s, want %s", got, want)
				}
				c.SendCommand(command, "id", firstDelivery.Get("ack"), "receipt", "late")
				c.ExpectReceipt("late")
				if got := srv.LateAckCount(); got != 1 {
					t.Errorf("%d late ACKs are counted, want 1", got)
				}
				c.SendCommand(command, "id", firstDelivery.Get("ack"), "receipt", "twice")
				if got := c.ExpectError("was already acknowledged").Get("receipt-id"); got != "twice" {
					t.Errorf("the ERROR has receipt-id %q, want twice", got)
				}
				if got := srv.LateAckCount(); got != 1 {
					t.Errorf("%d late ACKs are counted after the rejected duplicate, want 1", got)
				}
				// Close the consumer without acking the redelivery. The first client's late ACK or NACK must not have
				// removed the message, so a third consumer receives it.
				_ = otherConsumer.Close()
				thirdConsumer := srv.dial()
				thirdConsumer.subscribe("/queue/late", "auto")
				if got, want := thirdConsumer.ExpectFrame("MESSAGE").Get("x-delivery-count"), "3"; got != want {
					t.Errorf("x-delivery-count:%s, want %s", got, want)
				}
			}))
		}
	}
}

// TestCumulativeAckCoversTimedOutMessage lets the ack timeout of a message expire and then acks a later message in
// ack:client mode. It checks that this cumulative ACK also counts as the ACK for the timed-out message. Acking the
// timed-out message again must therefore be an error.
func TestCumulativeAckCoversTimedOutMessage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, longAckWaitHeaders := startWithShortAckTimeout(t)
		producer, c, otherConsumer := srv.dial(), srv.dial(), srv.dial()
		c.subscribe("/queue/late", "client", "prefetch-count", "1")
		producer.sendConfirmed("/queue/late", []byte("0"))
		firstMessage := c.ExpectFrame("MESSAGE")
		otherConsumer.subscribe("/queue/late", "client", append(longAckWaitHeaders, "prefetch-count", "1")...)
		otherConsumer.ExpectFrame("MESSAGE")
		producer.sendConfirmed("/queue/late", []byte("1"))
		secondMessage := c.ExpectFrame("MESSAGE")
		c.SendCommand("ACK", "id", secondMessage.Get("ack"), "receipt", "both")
		c.ExpectReceipt("both")
		if got := srv.LateAckCount(); got == 0 {
			t.Error("no late ACK is counted")
		}
		c.SendCommand("ACK", "id", firstMessage.Get("ack"))
		c.ExpectError("was already acknowledged")
	})
}

// TestAckAfterUnsubscribe checks that an ACK or NACK after UNSUBSCRIBE is accepted, has no effect and is counted as a
// late ACK. A client may send such a frame before it learns that the messages were requeued.
func TestAckAfterUnsubscribe(t *testing.T) {
	t.Parallel()
	for _, destination := range []string{"/queue/cross", "/topic/cross"} {
		for _, mode := range []string{"client", "client-individual"} {
			t.Run(destination+" "+mode, func(t *testing.T) {
				srv := startNode(t, nil)
				producer, c := srv.dial(), srv.dial()
				c.subscribe(destination, mode)
				for i := range 3 {
					producer.send(destination, []byte{byte('0' + i)})
				}
				ids := make([]string, 3)
				for i := range ids {
					ids[i] = c.ExpectFrame("MESSAGE").Get("ack")
				}
				c.SendCommand("UNSUBSCRIBE", "id", "1", "receipt", "u")
				c.SendCommand("ACK", "id", ids[0], "receipt", "a")
				c.SendCommand("NACK", "id", ids[2])
				c.SendCommand("NACK", "id", ids[1], "receipt", "n")
				for _, id := range []string{"u", "a", "n"} {
					c.ExpectReceipt(id)
				}
				if got := srv.LateAckCount(); got != 3 {
					t.Errorf("%d late ACKs are counted, want 3", got)
				}
				if destination == "/queue/cross" {
					otherConsumer := srv.dial()
					otherConsumer.subscribe(destination, "auto")
					otherConsumer.expectSequence(0, 2) // All messages were requeued, and the late ACK had no effect.
				}
				// Create a new subscription with the same ID as the subscription that was removed.
				c.subscribe(destination, mode)
				c.SendCommand("ACK", "id", ids[0][:len(ids[0])-1]+"9", "receipt", "never")
				if got := c.ExpectError("delivered on this connection").Get("receipt-id"); got != "never" {
					t.Errorf("the ERROR has receipt-id %q, want never", got)
				}
			})
		}
	}
}

// TestAckForForgottenSubscription checks that the server accepts an ACK for a subscription that ended long ago. The
// test ends 300 subscriptions in a row, so that the session no longer remembers the messages of the first one.
func TestAckForForgottenSubscription(t *testing.T) {
	t.Parallel()
	srv := startNode(t, nil)
	c, producer := srv.dial(), srv.dial()
	var firstAckID string
	for n := range 300 {
		c.subscribe("/topic/many", "client-individual")
		producer.send("/topic/many", []byte("x"))
		if m := c.ExpectFrame("MESSAGE"); n == 0 {
			firstAckID = m.Get("ack")
		}
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	}
	c.SendCommand("ACK", "id", firstAckID, "receipt", "late")
	c.ExpectReceipt("late")
}

// TestCommitFailsIfAckCoversTimedOutDelivery checks that COMMIT fails if the transaction contains a cumulative ACK that
// covers a message whose ack timeout has expired. The commit would be unsafe, because another client may have received
// that message in the meantime.
func TestCommitFailsIfAckCoversTimedOutDelivery(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(cfg *connector.Config) { cfg.Queues.RedeliveryDelay = 0 }, func(t *testing.T, srv *node) {
		producer, c, otherConsumer := srv.dial(), srv.dial(), srv.dial()
		c.subscribe("/queue/late", "client", "prefetch-count", "1", "x-ack-wait", "5000")
		producer.sendConfirmed("/queue/late", []byte("0"))
		c.ExpectFrame("MESSAGE")
		redelivery := c.ExpectFrame("MESSAGE")
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendCommand("ACK", "id", redelivery.Get("ack"), "transaction", "t")
		c.SendCommand("COMMIT", "transaction", "t", "receipt", "c")
		c.ExpectError("COMMIT failed")
		otherConsumer.subscribe("/queue/late", "auto")
		otherConsumer.ExpectMessage("0")
	})
}

// TestCommitWithUnknownOutcome sends a COMMIT with an x-dedup-id while NATS is unavailable, so the server cannot look
// up whether that ID was already committed. It checks that the COMMIT fails and that the ACK in the transaction has no
// effect.
func TestCommitWithUnknownOutcome(t *testing.T) {
	t.Parallel()
	runInBubble(t, nil, func(t *testing.T, srv *node) {
		srv.WrapBackend(func(b backend.Backend) backend.Backend { return failingCommitLookup{b} })
		c, otherConsumer := srv.dial(), srv.dial()
		c.sendConfirmed("/queue/in", []byte("job"))
		c.subscribe("/queue/in", "client-individual")
		job := c.ExpectFrame("MESSAGE")
		c.SendWithReceipt("BEGIN", "transaction", "t")
		c.SendCommand("ACK", "id", job.Get("ack"), "transaction", "t")
		c.send("/queue/out", []byte("made"), "transaction", "t")
		c.SendCommand("COMMIT", "transaction", "t", "x-dedup-id", "k", "receipt", "c")
		if got := c.ExpectError("NATS is not available").Get("receipt-id"); got != "c" {
			t.Errorf("the ERROR has receipt-id %q, want c", got)
		}
		otherConsumer.subscribe("/queue/in", "auto")
		otherConsumer.ExpectMessage("job")
	})
}

// failingCommitLookup is a backend whose WasCommitted fails as if NATS were unavailable.
type failingCommitLookup struct{ backend.Backend }

func (failingCommitLookup) WasCommitted(string) (bool, error) { return false, nats.ErrDisconnected }
