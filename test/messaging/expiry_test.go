package messaging_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const expiredMetric = `natstomp_dead_letters_total{reason="expired"}`

func targetHeaders(target string, headerPairs ...string) []string {
	return append(headerPairs, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", target)
}

// sendExpiring sends the numbers below count to /queue/source, whose target is /queue/target, and then a message that
// does not expire.
func sendExpiring(c *rig.Client, count int, expiresAt time.Time) {
	for i := range count {
		c.Publish("/queue/source", strconv.Itoa(i), targetHeaders("target", "expires", strconv.FormatInt(expiresAt.UnixMilli(), 10))...)
	}
	c.PublishWithReceipt("/queue/source", "live")
}

// expectNumbers checks that the next messages are the numbers below count, in order.
func expectNumbers(c *rig.Client, count int) {
	for i := range count {
		c.ExpectMessage(strconv.Itoa(i))
	}
}

// TestExpiredMessagesMove checks that a sweep moves several batches in order, and does not touch the live message
// behind them.
func TestExpiredMessagesMove(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const count = 250
		s := deploy(t, single).nodes[0]
		c := s.connect()
		expiresAt := time.Now()
		sendExpiring(c, count, expiresAt)
		c.Subscribe("1", "/queue/target")
		expectNumbers(c, count)
		if elapsed := time.Since(expiresAt); elapsed > 300*time.Millisecond {
			t.Errorf("the move took %v, want one sweep after 250 ms", elapsed)
		}
		poll.Equal(t, "the metric", func() (got, want any) {
			return rig.Metric(t, s.ListenerAddr("admin"), expiredMetric), strconv.Itoa(count)
		})
		expectUntouchedMessage(t, c)
	})
}

// expectUntouchedMessage checks that the last message of sendExpiring has never been delivered.
func expectUntouchedMessage(t *testing.T, c *rig.Client) {
	t.Helper()
	c.Subscribe("2", "/queue/source")
	if f := c.ExpectMessage("live"); f.Get("x-delivery-count") != "1" {
		t.Errorf("got %s, want the first delivery", f)
	}
}

// TestManyMessagesExpireAtOnce checks that 10,000 messages move in order, with the default durability.
func TestManyMessagesExpireAtOnce(t *testing.T) {
	tier.Long(t)
	configure := func(c *connector.Config) {
		c.NATS.Embedded.Durability = connector.DefaultConfig().NATS.Embedded.Durability
	}
	runOn(t, allKinds, realClock, configure, func(d *deployment) {
		const count = 10_000
		c, expiresAt := d.connect(0), time.Now().Add(15*time.Second)
		c.Subscribe("1", "/queue/target")
		sendExpiring(c, count, expiresAt)
		time.Sleep(time.Until(expiresAt))
		expectNumbers(c, count)
		d.Logf("the move took %v", time.Since(expiresAt))
		expectUntouchedMessage(d.T, d.connect(1))
	})
}

// TestConsumerPassesManyExpiredMessages lets a consumer reach more expired messages than may wait to be dead-lettered.
// No move may fail for that reason.
func TestConsumerPassesManyExpiredMessages(t *testing.T) {
	tier.Long(t)
	const count = 30_000
	s := rig.Start(t, nil)
	c, target := rig.Connect(t, s.ListenerAddr("tcp")), rig.Connect(t, s.ListenerAddr("tcp"))
	c.Publish("/queue/source", "first", targetHeaders("target")...)
	sendExpiring(c, count, time.Now())
	target.Subscribe("1", "/queue/target")
	c.Subscribe("1", "/queue/source")
	c.ExpectMessage("first")
	for seen := make(map[string]bool); len(seen) < count; {
		body := string(target.ExpectFrame("MESSAGE").Body)
		if seen[body] {
			t.Fatalf("message %s came twice", body)
		}
		seen[body] = true
	}
	c.ExpectMessage("live")
	if strings.Contains(s.Log.String(), "failed to move message") {
		t.Error("some moves have failed")
	}
}

// TestExpiryCycleEnds checks that a message stops circling between two queues that pass it to each other. It must
// not stay in one of them, where it would keep the messages behind it from expiring.
func TestExpiryCycleEnds(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := deploy(t, single).nodes[0]
		c := s.connect()
		c.Subscribe("b", "/queue/b", targetHeaders("a", "x-message-ttl", "1")...)
		c.SendWithReceipt("UNSUBSCRIBE", "id", "b")
		c.PublishWithReceipt("/queue/a", "x", targetHeaders("b", "x-message-ttl", "1")...)
		c.Subscribe("dlq", "/queue/dlq.a")
		c.ExpectMessage("x")
		bubble.Settle()
		if got := rig.Metric(t, s.ListenerAddr("admin"), expiredMetric); got != "17" {
			t.Errorf("got %s moves, want 17", got)
		}
	})
}
