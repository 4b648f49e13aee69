package connector_test

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// workerSource is a kind of subscription with an ack timeout. Its messages are sent to the targets in turn.
type workerSource struct {
	destination      string
	targets, headers []string
}

var workerSources = map[string]workerSource{
	"queue":      {"/queue/a", []string{"/queue/a"}, nil},
	"dispatched": {"/queue/a", []string{"/queue/a"}, []string{"x-priority", "1"}},
	"session":    {"/queue/inbox.a", []string{"/queue/inbox.a"}, nil},
	"list":       {"/queue/a,/queue/b,/queue/c", []string{"/queue/a", "/queue/b", "/queue/c"}, nil},
	"durable":    {"/topic/a", []string{"/topic/a"}, []string{"durable", "true", "auto-delete", "false"}},
	"virtual":    {"/queue/Consumer.x.VirtualTopic.a", []string{"/topic/VirtualTopic.a"}, nil},
}

func withTenSecondAckTimeout(cfg *connector.Config) {
	cfg.Queues.AckTimeout, cfg.Queues.RedeliveryDelay, cfg.Queues.Sessions = 10*time.Second, 0, []string{"inbox.>"}
}

// worker is a consumer that has prefetched some messages. Its ack timeout is 10 s, and is checked once a second.
type worker struct {
	*rig.Client
	t         *testing.T
	source    workerSource
	startedAt time.Time
	ackIDs    []string
}

func startWorker(t *testing.T, source workerSource, ackMode string, messageCount int) *worker {
	srv := startNode(t, withTenSecondAckTimeout)
	w := &worker{Client: rig.Connect(t, srv.ListenerAddr("tcp"), "login", "ann"), t: t, source: source}
	w.Subscribe("1", source.destination, append([]string{"ack", ackMode}, source.headers...)...)
	w.startedAt = time.Now()
	for range messageCount {
		w.prefetch()
	}
	return w
}

func (w *worker) prefetch() {
	n := len(w.ackIDs)
	w.Publish(w.source.targets[n%len(w.source.targets)], strconv.Itoa(n))
	w.ackIDs = append(w.ackIDs, w.ExpectMessage(strconv.Itoa(n)).Get("ack"))
}

// settleAt sends an ACK or NACK for message n at the given time. It fails if a message has arrived before.
func (w *worker) settleAt(at time.Duration, command string, n int, headers ...string) {
	w.t.Helper()
	time.Sleep(time.Until(w.startedAt.Add(at)))
	w.SendWithReceipt(command, append([]string{"id", w.ackIDs[n], "requeue", "false"}, headers...)...)
}

func (w *worker) expectTime(want time.Duration) {
	w.t.Helper()
	if got := time.Since(w.startedAt).Round(250 * time.Millisecond); got != want {
		w.t.Fatalf("the message arrived after %v, want %v", got, want)
	}
}

// TestSkippedMessageTimesOut checks that message 1 times out 10 s after the ack of its predecessor. Message 5 waits in
// the prefetch for much longer.
func TestSkippedMessageTimesOut(t *testing.T) {
	t.Parallel()
	for name, source := range workerSources {
		for _, command := range []string{"ACK", "NACK"} {
			t.Run(name+" "+command, bubble.Wrap(func(t *testing.T) {
				w := startWorker(t, source, "client-individual", 6)
				w.settleAt(2500*time.Millisecond, command, 0)
				w.settleAt(7500*time.Millisecond, command, 2)
				w.settleAt(11500*time.Millisecond, command, 3)
				w.ackIDs[1] = w.ExpectMessage("1").Get("ack")
				w.expectTime(13 * time.Second)
				w.prefetch() // The worker is not paused.
				w.expectTime(13 * time.Second)
				for i, n := range []int{4, 5, 1, 6} {
					w.settleAt(time.Duration(20+9*i)*time.Second, command, n)
				}
			}))
		}
	}
}

// TestLongTransactionKeepsItsMessages acks messages in one transaction for longer than the ack timeout.
func TestLongTransactionKeepsItsMessages(t *testing.T) {
	t.Parallel()
	for name, source := range workerSources {
		for mode, acked := range map[string][]int{"client": {1, 3, 4, 5}, "client-individual": {0, 1, 2, 3, 4, 5}} {
			t.Run(name+" "+mode, bubble.Wrap(func(t *testing.T) {
				w := startWorker(t, source, mode, 6)
				w.SendCommand("BEGIN", "transaction", "t")
				for i, n := range acked {
					w.settleAt(time.Duration(i+1)*9*time.Second, "ACK", n, "transaction", "t")
				}
				w.SendWithReceipt("COMMIT", "transaction", "t")
				time.Sleep(time.Minute)
				w.ExpectIdle()
			}))
		}
	}
}

func TestMessageSkippedByTransactionTimesOut(t *testing.T) {
	t.Parallel()
	for name, source := range workerSources {
		for _, abortsAck := range []bool{false, true} {
			t.Run(name+" "+strconv.FormatBool(abortsAck), bubble.Wrap(func(t *testing.T) {
				w := startWorker(t, source, "client-individual", 4)
				w.SendCommand("BEGIN", "transaction", "t")
				w.settleAt(2500*time.Millisecond, "ACK", 0, "transaction", "t")
				if abortsAck {
					w.SendCommand("BEGIN", "transaction", "aborted")
					w.settleAt(2500*time.Millisecond, "ACK", 1, "transaction", "aborted")
					w.SendCommand("ABORT", "transaction", "aborted")
				}
				w.settleAt(7500*time.Millisecond, "ACK", 2, "transaction", "t")
				w.settleAt(11500*time.Millisecond, "ACK", 3, "transaction", "t")
				w.ExpectMessage("1")
				w.expectTime(13 * time.Second)
				w.SendWithReceipt("COMMIT", "transaction", "t")
			}))
		}
	}
}

// TestSlowHandlerKeepsItsPrefetch uses the host API, whose handlers run in order and cannot skip a message.
func TestSlowHandlerKeepsItsPrefetch(t *testing.T) {
	t.Parallel()
	runInBubble(t, withTenSecondAckTimeout, func(t *testing.T, srv *node) {
		srv.dial().sendConfirmed("/queue/a", numberedBodies(5, 8)...)
		received := make(inbox, 100)
		subscribe(t, srv.Server.Server, "/queue/a", nil, func(ctx context.Context, m connector.Message) error {
			time.Sleep(9 * time.Second)
			return received.handle(ctx, m)
		})
		time.Sleep(2 * time.Minute)
		if got := len(received); got != 5 {
			t.Errorf("the handler got %d messages, want 5", got)
		}
	})
}
