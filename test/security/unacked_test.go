package security_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// unackedMessage is a message that the client has received but not acked.
type unackedMessage struct {
	ackID string
	queue int
	size  int
}

// TestUnackedLimitsSpanSubscriptions checks that limits.unacked and limits.unacked_bytes apply to all subscriptions of
// a connection together. Only a subscription without unacked messages can receive one beyond them. The limits only
// pause delivery: all messages arrive, in order for each queue.
func TestUnackedLimitsSpanSubscriptions(t *testing.T) {
	t.Parallel()
	const (
		queueCount, messagesPerQueue = 8, 40
		maxUnacked, maxUnackedBytes  = 12, 96 << 10
	)
	srv := startServer(t, func(c *connector.Config) { c.Limits.Unacked, c.Limits.UnackedBytes = maxUnacked, maxUnackedBytes })
	publisher, c := srv.login(), srv.login()
	for q := range queueCount {
		c.Subscribe(fmt.Sprint(q), "/queue/"+fmt.Sprint(q), "ack", "client-individual", "prefetch-count", "20")
	}
	rng := rand.New(rand.NewPCG(1, 2))
	for i := range messagesPerQueue {
		for q := range queueCount {
			size := rng.IntN(3_000)
			switch rng.IntN(20) {
			case 0:
				size = 120_000 // This exceeds maxUnackedBytes.
			case 1, 2, 3:
				size = 40_000
			}
			publisher.Publish("/queue/"+fmt.Sprint(q), fmt.Sprintf("%d %s", i, strings.Repeat("x", size)))
		}
	}
	publisher.Publish("/topic/x", "", "receipt", "all")
	publisher.ExpectReceipt("all")

	var unackedMessages []unackedMessage
	nextNumberByQueue, unackedBytes, undeliveredCount, peakUnacked := make([]int, queueCount), 0, queueCount*messagesPerQueue, 0
	for undeliveredCount > 0 {
		// Read the messages that have arrived so far; the RECEIPT for this BEGIN marks their end. Then ack a few
		// messages at random.
		c.SendCommand("BEGIN", "transaction", "t", "receipt", "r")
		c.SendCommand("ABORT", "transaction", "t")
		for f := range readMessagesUntil(t, c, "RECEIPT") {
			undeliveredCount--
			q, _ := strconv.Atoi(f.Get("subscription"))
			number, _, _ := strings.Cut(string(f.Body), " ")
			if number != fmt.Sprint(nextNumberByQueue[q]) {
				t.Fatalf("queue %d: got message %s, want %d", q, number, nextNumberByQueue[q])
			}
			nextNumberByQueue[q]++
			isFirstOfQueue := !slices.ContainsFunc(unackedMessages, func(m unackedMessage) bool { return m.queue == q })
			unackedMessages = append(unackedMessages, unackedMessage{f.Get("ack"), q, len(f.Body)})
			unackedBytes += len(f.Body)
			if !isFirstOfQueue && (len(unackedMessages) > maxUnacked || unackedBytes > maxUnackedBytes) {
				t.Fatalf("the client holds %d messages of %d bytes, want at most %d of %d", len(unackedMessages), unackedBytes, maxUnacked, maxUnackedBytes)
			}
			peakUnacked = max(peakUnacked, len(unackedMessages))
		}
		rng.Shuffle(len(unackedMessages), func(i, j int) { unackedMessages[i], unackedMessages[j] = unackedMessages[j], unackedMessages[i] })
		ackCount := min(len(unackedMessages), 1+rng.IntN(4))
		for _, m := range unackedMessages[:ackCount] {
			c.SendCommand("ACK", "id", m.ackID)
			unackedBytes -= m.size
		}
		unackedMessages = unackedMessages[ackCount:]
	}
	if peakUnacked < maxUnacked/2 {
		t.Errorf("the client held at most %d messages at once", peakUnacked)
	}
}

// readMessagesUntil yields MESSAGE frames until a frame with the given command arrives. Any other frame fails the test.
func readMessagesUntil(t *testing.T, c *rig.Client, command string) func(yield func(stompclient.Frame) bool) {
	return func(yield func(stompclient.Frame) bool) {
		for {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if f.Command == command {
				return
			}
			if f.Command != "MESSAGE" {
				t.Fatalf("got %s", f)
			}
			if !yield(f) {
				return
			}
		}
	}
}

// TestFullSubscriptionDoesNotStarveOthers lets one subscription use up a limit of the connection. Subscriptions of
// every kind must still receive messages, because a worker may need a reply before it can ack its first job.
func TestFullSubscriptionDoesNotStarveOthers(t *testing.T) {
	t.Parallel()
	const jobCount = 4
	body := strings.Repeat("x", 10_000)
	for name, setLimit := range map[string]func(*connector.Limits){
		"unacked":       func(l *connector.Limits) { l.Unacked = jobCount },
		"unacked_bytes": func(l *connector.Limits) { l.UnackedBytes = jobCount * 10_000 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := startServer(t, func(c *connector.Config) {
				setLimit(&c.Limits)
				c.Queues.Sessions = []string{"session"}
			})
			publisher, worker := srv.login(), srv.login()
			worker.Subscribe("early", "/queue/early")
			for range jobCount + 1 {
				publisher.PublishWithReceipt("/queue/jobs", body)
			}
			worker.Subscribe("jobs", "/queue/jobs", "ack", "client-individual")
			for range jobCount {
				worker.ExpectFrame("MESSAGE")
			}
			expectReply := func(id string) stompclient.Frame {
				t.Helper()
				f := worker.ExpectFrame("MESSAGE")
				if f.Get("subscription") != id || f.Get("redelivered") == "true" {
					t.Fatalf("got %.200s, want a first delivery to %s", f, id)
				}
				return f
			}
			for range 2 {
				publisher.Publish("/queue/early", body)
				expectReply("early")
			}
			for id, args := range map[string][]string{
				"plain":      {"/queue/plain"},
				"dispatched": {"/queue/dispatched", "selector", "kind = 'reply'"},
				"session":    {"/queue/session"},
				"durable":    {"/topic/durable", "durable", "true", "auto-delete", "false"},
				"replay":     {"/topic-store/replay", "x-start", "first", "prefetch-count", "1"},
				"live":       {"/topic/live", "prefetch-count", "1"},
			} {
				worker.Subscribe(id, args[0], append(args[1:], "ack", "client-individual")...)
				for range 2 {
					publisher.PublishWithReceipt(args[0], body, "kind", "reply")
					worker.SendCommand("ACK", "id", expectReply(id).Get("ack"))
				}
			}
			publisher.PublishWithReceipt("/queue/browsed", body)
			worker.Subscribe("browser", "/queue/browsed", "browser", "true")
			expectReply("browser")
		})
	}
}

// TestUnackedLimitWithIdleSubscriptions subscribes one client to more queues than limits.unacked, and then sends two
// messages to each queue. The client must receive only the first of each. Other consumers must be able to receive the
// remaining messages.
func TestUnackedLimitWithIdleSubscriptions(t *testing.T) {
	t.Parallel()
	const queueCount, maxUnacked = 8, 3
	srv := startServer(t, func(c *connector.Config) {
		c.Limits.Unacked = maxUnacked
		c.Queues.Settings = []connector.QueueSetting{{Queue: "0", Exclusive: true}, {Queue: "1", Prioritized: true}}
	})
	publisher, c := srv.login(), srv.login()
	for q := range queueCount {
		c.Subscribe(fmt.Sprint(q), "/queue/"+fmt.Sprint(q), "ack", "client-individual")
	}
	for q := range queueCount {
		publisher.Publish("/queue/"+fmt.Sprint(q), "first")
		c.ExpectMessage("first")
	}
	for q := range queueCount {
		publisher.PublishWithReceipt("/queue/"+fmt.Sprint(q), "second")
	}
	for q := queueCount - 1; q >= 0; q-- {
		consumer := srv.login()
		consumer.Subscribe("1", "/queue/"+fmt.Sprint(q), "ack", "client-individual")
		if q == 0 { // Queue 0 is exclusive: it serves no other consumer while c is subscribed.
			c.SendCommand("UNSUBSCRIBE", "id", "0")
			consumer.ExpectMessage("first")
		}
		consumer.ExpectMessage("second")
	}
	c.SendCommand("BEGIN", "transaction", "t", "receipt", "r")
	for f := range readMessagesUntil(t, c, "RECEIPT") {
		t.Errorf("got %s above the limit", f)
	}
}

// TestAckTimeoutFreesUnackedSlot checks that a message whose ack timeout has expired no longer counts toward
// limits.unacked, so that another subscription of the connection can receive a message.
func TestAckTimeoutFreesUnackedSlot(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, func(c *connector.Config) { c.Limits.Unacked = 2 })
		c, otherConsumer := srv.login(), srv.login()
		c.SendFrameWithReceipt(rig.Send("/queue/b", "first"))
		c.SendFrameWithReceipt(rig.Send("/queue/b", "waits"))
		c.Subscribe("1", "/queue/a", "ack", "client-individual", "x-ack-wait", "3000")
		c.Publish("/queue/a", "held")
		c.ExpectFrame("MESSAGE")
		c.Subscribe("2", "/queue/b", "ack", "client-individual")
		c.ExpectMessage("first")
		otherConsumer.Subscribe("1", "/queue/a", "ack", "client-individual")
		start := time.Now()
		c.ExpectMessage("waits")
		expectElapsed(t, start, 3*time.Second)
		otherConsumer.ExpectFrame("MESSAGE")
	})
}
