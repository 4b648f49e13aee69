package messaging_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	fullQueue = "/queue/full"
	// fullQueueCapacity is the number of messages that fit into fullQueue after fillQueue.
	fullQueueCapacity = 10
	stillWaitingError = "COMMIT failed and had no effect; an earlier transaction is still waiting to store its messages in this destination"
)

// fillQueue fills fullQueue so that it has room for only the given number of messages, but passes the check before a
// COMMIT. It returns the bodies of the messages in the queue.
func fillQueue(n *node, room int) []string {
	n.t.Helper()
	bodies := numbered("filler", fullQueueCapacity-room)
	n.send(fullQueue, bodies...)
	rig.LimitMessages(n.t, n.js, "full", fullQueueCapacity)
	return bodies
}

// TestWaitingTransactionBlocksOnlyItsQueue checks that further COMMITs to a queue are refused while a transaction
// waits for it, and that transactions and dead letters of other queues still work.
func TestWaitingTransactionBlocksOnlyItsQueue(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		fillQueue(n, 0)
		n.commit(sends(fullQueue, "1", "2"), sends("/queue/a", "first"))
		waiting := n.waitingTransactions()
		if len(waiting) != 1 || fmt.Sprint(waiting[0].Parts) != "[{/queue/full 2}]" {
			t.Fatalf("got the waiting transactions %v, want one with 2 messages for %s", waiting, fullQueue)
		}

		n.send("/queue/in", "job")
		worker := n.connect()
		worker.Subscribe("s", "/queue/in", "ack", "client-individual")
		ack := rig.Frame("ACK", "id", worker.ExpectMessage("job").Get("ack"))
		worker.SendRaw(encodeTransaction([]stompclient.Frame{ack}, sends("/queue/a", "refused"), sends(fullQueue, "refused")))
		// The refused COMMIT requeues the job, so the job may be redelivered before the ERROR arrives.
		response := worker.ReadAny()
		if response.Command == "MESSAGE" {
			response = worker.ReadAny()
		}
		if !strings.Contains(response.Get("message"), stillWaitingError) {
			t.Fatalf("got %s, want the ERROR %q", response, stillWaitingError)
		}
		n.expectRefusedCommit(stillWaitingError, sends(fullQueue, "refused", "refused"))

		n.commit(sends("/queue/a", "second"), sends("/queue/b", "second"))
		worker = n.connect()
		worker.Subscribe("s", "/queue/in", "ack", "client-individual")
		worker.SendWithReceipt("NACK", "id", worker.ExpectMessage("job").Get("ack"), "requeue", "false")
		n.expectQueue("/queue/dlq/in", "job")
		n.expectQueue("/queue/a", "first", "second")
		n.expectQueue("/queue/b", "second")
		n.awaitWaitingCount(1)
	})
}

// TestWaitingTransactionCompletes checks that a waiting transaction stores each message exactly once and in order when
// a consumer makes room. The queue becomes full before the first of its five messages, after the third, or after the
// last, where only natstomp's own bookkeeping does not fit.
func TestWaitingTransactionCompletes(t *testing.T) {
	t.Parallel()
	for _, room := range []int{0, 3, 5} {
		for _, withRestart := range []bool{false, true} {
			t.Run(fmt.Sprintf("room=%d/restart=%t", room, withRestart), func(t *testing.T) {
				t.Parallel()
				runOnBothServers(t, fakeClock, func(t *testing.T, n *node) { testCompletion(t, n, room, withRestart) })
			})
		}
	}
}

func testCompletion(t *testing.T, n *node, room int, withRestart bool) {
	fillers, bodies := fillQueue(n, room), numbered("message", 5)
	// Subscribe before the COMMIT, so that the consumer can receive the messages that fit. It does not ack yet.
	consumer := n.connect()
	consumer.Subscribe("s", fullQueue, "ack", "client-individual")
	n.commit(sends(fullQueue, bodies...), sends("/queue/other", bodies...))
	if room < len(bodies) {
		n.awaitWaitingCount(1)
	}
	if withRestart {
		n.restart()
		if room < len(bodies) {
			n.awaitWaitingCount(1)
			n.expectRefusedCommit(stillWaitingError, sends(fullQueue, "refused"), sends("/queue/other", "refused"))
		}
		consumer = n.connect()
		consumer.Subscribe("s", fullQueue, "ack", "client-individual")
	}
	for _, body := range slices.Concat(fillers, bodies) {
		consumer.SendCommand("ACK", "id", consumer.ExpectMessage(body).Get("ack"))
	}
	n.awaitWaitingCount(0)
	rig.WaitForRedo(t, n.js)
	n.commit(sends(fullQueue, "next"), sends("/queue/other", "next"))
	consumer.ExpectMessage("next")
	n.expectQueue("/queue/other", append(bodies, "next")...)
}

// TestStoredPartIsNotStoredAgain lets a queue expire after a waiting transaction has stored a message in it. The
// retries of the transaction must not store that message again.
func TestStoredPartIsNotStoredAgain(t *testing.T) {
	t.Parallel()
	for _, withRestart := range []bool{false, true} {
		t.Run(fmt.Sprintf("restart=%t", withRestart), func(t *testing.T) {
			t.Parallel()
			runOnBothServers(t, fakeClock, func(t *testing.T, n *node) {
				fillers := fillQueue(n, 0)
				n.commit(sends("/queue/expiring", "once"), sends(fullQueue, "waiting"))
				poll.True(t, "the queue has expired", func() bool {
					_, err := n.js.Stream(t.Context(), rig.QueueStream("expiring"))
					return errors.Is(err, jetstream.ErrStreamNotFound)
				})
				if withRestart {
					n.restart()
				}
				consumer := n.connect()
				consumer.Subscribe("s", "/queue/expiring")
				n.expectQueue(fullQueue, append(fillers, "waiting")...)
				rig.WaitForRedo(t, n.js)
				n.send("/queue/expiring", "next")
				consumer.ExpectMessage("next")
			})
		})
	}
}

// TestDropTransaction checks that dropping a transaction discards only the messages that still wait, and that they do
// not come back after a restart.
func TestDropTransaction(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, fakeClock, func(t *testing.T, n *node) {
		fillers := fillQueue(n, 0)
		n.send("/queue/in", "job")
		worker := n.connect()
		worker.Subscribe("s", "/queue/in", "ack", "client-individual")
		ack := rig.Frame("ACK", "id", worker.ExpectMessage("job").Get("ack"))
		worker.SendRaw(encodeTransaction([]stompclient.Frame{ack}, sends(fullQueue, "1", "2"), sends("/queue/other", "stored")))
		worker.ExpectReceipt("commit")
		dropOnlyTransaction(n, 2)
		rig.LimitMessages(t, n.js, "full", -1)
		n.commit(sends(fullQueue, "next"), sends("/queue/other", "next"))
		n.restart()
		rig.WaitForRedo(t, n.js)
		n.expectQueue(fullQueue, append(fillers, "next")...)
		n.expectQueue("/queue/other", "stored", "next")
		n.expectQueue("/queue/in")
	})
}

// dropOnlyTransaction waits until the node lists one waiting transaction, and drops it.
func dropOnlyTransaction(n *node, wantDroppedCount int) {
	n.t.Helper()
	n.awaitWaitingCount(1)
	var dropped struct{ Messages int }
	n.callAdminAPI(http.MethodDelete, "transactions/"+n.waitingTransactions()[0].ID, &dropped)
	if waiting := n.waitingTransactions(); dropped.Messages != wantDroppedCount || len(waiting) > 0 {
		n.t.Fatalf("dropped %d messages, want %d; still waiting: %v", dropped.Messages, wantDroppedCount, waiting)
	}
}

// TestWaitingTransactionOnAnotherNode checks that a second node learns of a waiting transaction, refuses COMMITs to its
// queue, and can drop it.
func TestWaitingTransactionOnAnotherNode(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deploy(t, twoNodes, configureCommits)
		first, second := d.nodes[0], d.nodes[1]
		fillers := fillQueue(first, 0)
		first.commit(sends(fullQueue, "dropped"), sends("/queue/other", "stored"))
		second.awaitWaitingCount(1)
		second.expectRefusedCommit(stillWaitingError, sends(fullQueue, "refused"), sends("/queue/other", "refused"))
		dropOnlyTransaction(second, 1)
		first.awaitWaitingCount(0)
		rig.LimitMessages(t, first.js, "full", -1)
		first.commit(sends(fullQueue, "next"), sends("/queue/other", "next"))
		rig.WaitForRedo(t, first.js)
		second.expectQueue(fullQueue, append(fillers, "next")...)
		second.expectQueue("/queue/other", "stored", "next")
	})
}
