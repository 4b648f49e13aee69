package external_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// slowMoves is a server with a backlog, on a link to NATS so slow that moving the backlog outlasts the ack wait.
type slowMoves struct {
	*testserver.Server
	t     *testing.T
	count int
}

// startSlowMoves stores count messages, and returns a consumer that has subscribed to them with the given headers.
func startSlowMoves(t *testing.T, count int, source string, headers ...string) (slowMoves, *rig.Client) {
	proxy := faultproxy.Start(t, startSingleNATS(t, "").addr())
	srv := testserver.Start(t, "--nats-url", proxy.URL(), "--queues-max-deliveries", "1")
	producer, consumer := rig.Connect(t, srv.TCPAddr), rig.Connect(t, srv.TCPAddr)
	consumer.Subscribe("s", source, append(headers, "ack", "client")...)
	for i := range count {
		producer.Publish(source, strconv.Itoa(i), "kind", "job")
	}
	producer.SendWithReceipt("DISCONNECT")
	time.Sleep(time.Second)
	proxy.Delay(250 * time.Millisecond)
	t.Cleanup(proxy.Restore)
	return slowMoves{srv, t, count}, consumer
}

func (s slowMoves) movedCount(reason string) int {
	n, _ := strconv.Atoi(rig.Metric(s.t, s.AdminAddr, `natstomp_dead_letters_total{reason="`+reason+`"}`))
	return n
}

// expectAllMoved checks that the backlog is moved, and that consumer gets none of it meanwhile.
func (s slowMoves) expectAllMoved(consumer *rig.Client, reason string) {
	s.t.Helper()
	time.Sleep(4 * time.Minute)
	consumer.ExpectIdle()
	if got := s.movedCount(reason); got != s.count {
		s.t.Errorf("got %d dead letters, want %d", got, s.count)
	}
}

// TestSlowMovesAreNotRedelivered checks that a message is not redelivered while it waits for its move to the
// dead-letter queue, whatever caused the move.
func TestSlowMovesAreNotRedelivered(t *testing.T) {
	t.Parallel()
	const count = 800
	reject := func(c *rig.Client, id string) { c.SendCommand("NACK", "id", id, "requeue", "false") }
	for name, tt := range map[string]struct {
		source, reason string
		headers        []string
		fail           func(c *rig.Client, lastID string)
	}{
		"queue":         {"/queue/a", "rejected", nil, reject},
		"dispatched":    {"/queue/a", "rejected", []string{"selector", "kind = 'job'", "activemq.exclusive", "true"}, reject},
		"durable":       {"/topic-store/a", "rejected", []string{"durable", "true"}, reject},
		"failure limit": {"/queue/a", "nack", nil, func(c *rig.Client, id string) { c.SendCommand("NACK", "id", id) }},
		"transaction": {"/queue/a", "rejected", nil, func(c *rig.Client, id string) {
			c.SendCommand("BEGIN", "transaction", "t")
			c.SendCommand("NACK", "id", id, "requeue", "false", "transaction", "t")
			c.SendCommand("COMMIT", "transaction", "t")
		}},
		"unsubscribe": {"/queue/a", "rejected", nil, func(c *rig.Client, id string) {
			reject(c, id)
			c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
		}},
		"disconnect": {"/queue/a", "rejected", nil, func(c *rig.Client, id string) {
			reject(c, id)
			c.SendWithReceipt("DISCONNECT")
		}},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			s, consumer := startSlowMoves(t, count, tt.source, append(tt.headers, "prefetch-count", "0")...)
			var lastID string
			for range count {
				lastID = consumer.ExpectFrame("MESSAGE").Get("ack")
			}
			tt.fail(consumer, lastID)
			other := rig.Connect(t, s.TCPAddr)
			other.Subscribe("s", tt.source, tt.headers...)
			s.expectAllMoved(other, tt.reason)
			if name != "disconnect" {
				consumer.ExpectIdle()
			}
		}))
	}
}

// TestSlowMovesSlowDownConsumer checks that a consumer cannot reject messages much faster than they are moved.
func TestSlowMovesSlowDownConsumer(t *testing.T) {
	t.Parallel()
	const count, maxPendingMoves, prefetch = 600, 200, 64
	for name, headers := range map[string][]string{"queue": nil, "dispatched": {"selector", "kind = 'job'"}} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			s, consumer := startSlowMoves(t, count, "/queue/a", headers...)
			for i := range count {
				consumer.SendCommand("NACK", "id", consumer.ExpectMessage(strconv.Itoa(i)).Get("ack"), "requeue", "false")
			}
			bubble.Settle()
			if got := count - s.movedCount("rejected"); got > maxPendingMoves+prefetch {
				t.Errorf("%d messages wait to be moved, want at most %d", got, maxPendingMoves+prefetch)
			}
			s.expectAllMoved(consumer, "rejected")
		}))
	}
}

// TestRejectedMessageThatIsGoneIsNotCounted rejects a message that has expired while the consumer held it.
func TestRejectedMessageThatIsGoneIsNotCounted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s, consumer := startSlowMoves(t, 0, "/queue/a")
		consumer.Publish("/queue/a", "job", "expiration", "5000")
		id := consumer.ExpectMessage("job").Get("ack")
		time.Sleep(10 * time.Second)
		consumer.SendWithReceipt("NACK", "id", id, "requeue", "false")
		s.expectAllMoved(consumer, "rejected")
	})
}
