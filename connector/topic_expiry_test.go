package connector_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestSlowSubscriberSkipsExpiredMessages lets messages expire in each place where they can wait for a subscriber.
func TestSlowSubscriberSkipsExpiredMessages(t *testing.T) {
	t.Parallel()
	prefetch := []string{"ack", "client-individual", "prefetch-count", "1"}
	runs := []struct {
		name, header string
		size         int
		headers      []string
	}{
		{"backlog", "expires", 100, prefetch},
		{"backlog with a TTL", "expiration", 100, prefetch},
		{"group", "expiration", 100, append([]string{"x-group", "g"}, prefetch...)},
		{"overflow", "expiration", 60_000, prefetch},
		{"outbox", "expiration", 100, nil},
		{"outbox and overflow", "expires", 60_000, nil},
		{"outbox with a prefetch", "expires", 100, []string{"ack", "client-individual", "prefetch-count", "20"}},
	}
	bubble.Run(t, func(t *testing.T) {
		const leadingCount, pairCount = 10, 20
		srv := startOverflowNode(t, func(c *connector.Config) { c.Limits.PendingBytes = 1 << 20 })
		publisher := srv.dial()
		for i, run := range runs {
			subscriber := srv.dialUnbuffered()
			subscriber.Subscribe("1", "/topic/prices", run.headers...)
			publisher.sendConfirmed("/topic/prices", numberedBodies(leadingCount, 60_000)...)
			expiry := func(d time.Duration) string {
				if run.header == "expires" {
					return strconv.FormatInt(time.Now().Add(d).UnixMilli(), 10)
				}
				return strconv.FormatInt(d.Milliseconds(), 10)
			}
			for _, body := range numberedBodies(leadingCount+pairCount, run.size)[leadingCount:] {
				publisher.send("/topic/prices", body, run.header, expiry(time.Second), "timestamp", "9000000000000")
				publisher.send("/topic/prices", body, run.header, expiry(time.Minute), "timestamp", "1")
			}
			time.Sleep(3 * time.Second)
			for want := range leadingCount + pairCount {
				f := subscriber.ExpectFrame("MESSAGE")
				if got := messageNumber(t, f); got != want || want >= leadingCount && f.Get("timestamp") != "1" {
					t.Fatalf("%s: got message %d with the timestamp %s, want the live message %d", run.name, got, f.Get("timestamp"), want)
				}
				if id := f.Get("ack"); id != "" {
					subscriber.SendCommand("ACK", "id", id)
				}
			}
			subscriber.SendWithReceipt("UNSUBSCRIBE", "id", "1")
			srv.expectEmpty()
			if got, want := srv.metric("expired_messages_total"), (i+1)*pairCount; got != want {
				t.Errorf("%s: %d expired messages were counted, want %d", run.name, got, want)
			}
		}
	})
}

func TestExpiredTopicMessageIsNotRedelivered(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(c *connector.Config) { c.Destinations.RedeliverTopics = true }, func(_ *testing.T, srv *node) {
		c := srv.dial()
		c.Subscribe("1", "/topic/prices", "ack", "client-individual", "prefetch-count", "1")
		c.Publish("/topic/prices", "old", "expiration", "1000")
		c.Publish("/topic/prices", "new")
		c.SendCommand("NACK", "id", c.ExpectMessage("old").Get("ack"))
		redelivered := c.ExpectMessage("old")
		time.Sleep(time.Second)
		c.SendCommand("NACK", "id", redelivered.Get("ack"))
		c.ExpectMessage("new")
	})
}

// TestAckingSubscriberIsNotStalled has a client that works through its own buffer, and so reads nothing.
func TestAckingSubscriberIsNotStalled(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startOverflowNode(t, nil)
		c := srv.dialUnbuffered()
		c.subscribe("/topic/news", "client-individual")
		srv.dial().sendConfirmed("/topic/news", numberedBodies(1_000, 1_000)...)
		var ids []string
		for range 10 {
			ids = append(ids, c.ExpectFrame("MESSAGE").Get("ack"))
		}
		for _, id := range ids {
			time.Sleep(20 * time.Second)
			if srv.closedCount() > 0 {
				t.Fatal("the subscriber was closed although it acks")
			}
			c.SendCommand("ACK", "id", id)
		}
		time.Sleep(62 * time.Second)
		if srv.closedCount() != 1 {
			t.Error("the subscriber was not closed after its last ack")
		}
	})
}
