package connector_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestSlowConsumerMessagesAreRequeuedImmediately has the server disconnect an ack:auto client as a slow consumer. It
// checks that the queue messages not yet written to that client are requeued at once, while the write to its socket is
// still blocked.
func TestSlowConsumerMessagesAreRequeuedImmediately(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const (
			messageCount, bodySize = 100, 32 << 10
			maxMessagesPerWrite    = 256<<10/bodySize + 1 // The most messages that the server writes to a socket in one batch.
		)
		srv := startNode(t, func(cfg *connector.Config) {
			cfg.Limits.Body, cfg.Limits.PendingBytes, cfg.Limits.OverflowBytes = 1<<20, 2<<20, 0
			cfg.Limits.WriteStall = time.Hour
		})
		producer, slowConsumer, otherConsumer := srv.dial(), srv.dialUnbuffered(), srv.dial()
		producer.sendConfirmed("/queue/slow", numberedBodies(messageCount, bodySize)...)
		slowConsumer.subscribeWithID("flood", "/topic/flood", "auto")
		slowConsumer.subscribe("/queue/slow", "auto", "prefetch-count", "100")
		poll.True(t, "the consumer has reached its limits", srv.TakeStarvedFlag)
		otherConsumer.subscribe("/queue/slow", "client", "prefetch-count", "1000")
		for range 4 {
			producer.send("/topic/flood", make([]byte, 1<<20))
		}

		seenNumbers := make(map[int]bool)
		// countRequeued counts the messages that the other consumer has received. It does not count the first
		// maxMessagesPerWrite messages of the queue. The server may already be writing those to the slow client, and
		// then it does not requeue them.
		countRequeued := func() (n int) {
			for i := maxMessagesPerWrite; i < messageCount; i++ {
				if seenNumbers[i] {
					n++
				}
			}
			return n
		}
		for countRequeued() < messageCount-maxMessagesPerWrite {
			seenNumbers[otherConsumer.nextUnseenMessageNumber(seenNumbers)] = true
		}
		// The slow client now reads the messages that the server was already writing to its socket.
		for {
			f, err := slowConsumer.Read(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if f.Command == "ERROR" {
				if got, want := f.Get("message"), "slow consumer"; got != want {
					t.Errorf("the ERROR says %q, want %q", got, want)
				}
				break
			}
			n := messageNumber(t, f)
			if seenNumbers[n] {
				t.Errorf("message %d was both delivered and requeued", n)
			}
			seenNumbers[n] = true
		}
		// Close the connection, because the server would otherwise wait for the client to do so.
		_ = slowConsumer.Close()
		for len(seenNumbers) < messageCount {
			seenNumbers[otherConsumer.nextUnseenMessageNumber(seenNumbers)] = true
		}
	})
}

// nextUnseenMessageNumber reads the next message and returns its number, which must not be in seenNumbers.
func (c *client) nextUnseenMessageNumber(seenNumbers map[int]bool) int {
	c.t.Helper()
	n := messageNumber(c.t, c.ExpectFrame("MESSAGE"))
	if seenNumbers[n] {
		c.t.Fatalf("message %d was delivered twice", n)
	}
	return n
}

// TestAutoAckRequeueKeepsOrderAfterReset checks that unsent ack:auto messages are redelivered in order after a
// connection reset. At the reset, a message may be waiting to be written, partly written, or in flight from NATS.
func TestAutoAckRequeueKeepsOrderAfterReset(t *testing.T) {
	t.Parallel()
	const messageCount, messagesReadBeforeReset = 3_000, 300
	for _, tt := range []struct {
		name string
		dial func(*node) *client
	}{
		{"TCP", (*node).dial},
		{"no buffer", (*node).dialUnbuffered},
	} {
		t.Run(tt.name, func(t *testing.T) {
			srv := startNode(t, nil)
			producer := srv.dial()
			for round := range tier.Pick(1, 3) {
				queue := fmt.Sprint("/queue/auto", round)
				producer.sendConfirmed(queue, numberedBodies(messageCount, 600)...)
				c := tt.dial(srv)
				c.subscribe(queue, "auto", "prefetch-count", "1000")
				c.expectSequence(0, messagesReadBeforeReset-1)
				if err := c.Reset(); err != nil {
					t.Fatal(err)
				}
				poll.True(t, "the session is over", func() bool { return srv.SessionCount() == 1 })
				// Send one more message, so that the next consumer receives a message even if none was requeued.
				producer.sendConfirmed(queue, []byte(fmt.Sprint(messageCount)))
				nextConsumer := srv.dial()
				nextConsumer.subscribe(queue, "auto", "prefetch-count", "1000")
				// The redelivery does not start at message 0. With ack:auto, the messages that the server had already
				// written to the previous consumer count as acked.
				firstNumber := messageNumber(t, nextConsumer.ExpectFrame("MESSAGE"))
				nextConsumer.expectSequence(firstNumber+1, messageCount)
				// Closing this connection requeues no messages, because the client uses ack:auto and has read them all.
				_ = nextConsumer.Close()
				poll.True(t, "the session is over", func() bool { return srv.SessionCount() == 1 })
			}
		})
	}
}

// TestRequeuedLargeMessagesKeepOrder checks that requeued messages keep their order even if they are so large that one
// fetch from NATS returns fewer messages than were requested.
func TestRequeuedLargeMessagesKeepOrder(t *testing.T) {
	t.Parallel()
	const messageCount = 60
	srv := startNode(t, nil)
	producer := srv.dial()
	producer.sendConfirmed("/queue/large", numberedBodies(messageCount, 100<<10)...)
	for range 3 {
		c := srv.dial()
		c.subscribe("/queue/large", "client", "prefetch-count", "60")
		c.expectSequence(0, messageCount-1)
		_ = c.Close() // Close without an ACK.
		poll.True(t, "the session is over", func() bool { return srv.SessionCount() == 1 })
	}
}

// TestUnsubscribeWakesBlockedSubscriptions lets one subscription use up the connection's limit on unacked messages,
// which blocks a second subscription. It checks that the second subscription resumes when the first is unsubscribed.
// This must happen at once, and not only at the periodic retry after 5 s.
func TestUnsubscribeWakesBlockedSubscriptions(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const maxUnacked = 50
		srv := startNode(t, func(cfg *connector.Config) { cfg.Limits.Unacked = maxUnacked })
		producer, c := srv.dial(), srv.dial()
		producer.sendConfirmed("/queue/a", numberedBodies(maxUnacked, 0)...)
		producer.sendConfirmed("/queue/b", numberedBodies(2, 0)...)
		c.subscribeWithID("a", "/queue/a", "client", "prefetch-count", "0")
		c.expectSequence(0, maxUnacked-1)
		srv.TakeStarvedFlag()
		c.subscribeWithID("b", "/queue/b", "client")
		c.expectSequence(0, 0)
		poll.True(t, "a subscription is blocked by the limit", srv.TakeStarvedFlag)
		startTime := time.Now()
		c.SendCommand("UNSUBSCRIBE", "id", "a")
		if got := c.ExpectFrame("MESSAGE").Get("subscription"); got != "b" {
			t.Errorf("got a message of subscription %q, want b", got)
		}
		if elapsed := time.Since(startTime); elapsed > 0 {
			t.Errorf("the message arrived after %s, so UNSUBSCRIBE did not wake the subscription", elapsed)
		}
	})
}
