package messaging_test

import (
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestSessionQueuesMatchModel(t *testing.T) {
	t.Parallel()
	runSessionModel(t, single, tier.Pick(100, 10_000))
}

func TestSessionQueuesMatchModelOnTwoNodes(t *testing.T) {
	t.Parallel()
	runSessionModel(t, twoNodes, tier.Pick(200, 5_000))
}

// runSessionModel takes random steps on several session queues at once, so that their messages mix in the stream.
func runSessionModel(t *testing.T, kind deploymentKind, steps int) {
	if *stepsFlag > 0 {
		steps = *stepsFlag
	}
	d := deploy(t, kind, func(cfg *connector.Config) {
		cfg.Queues.Sessions = []string{"*"}
		cfg.Queues.MaxDeliveries, cfg.Queues.MaxReturns = steps, steps // No message is discarded for these reasons.
	})
	for i := range uint64(3) {
		name := fmt.Sprint("seed", *seed, "-queue", i)
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			q := &sessionQueue{t: t, rand: rand.New(rand.NewPCG(*seed, i)), nodes: d.nodes, destination: "/queue/" + name}
			q.sender, q.subscriber = q.connect(), q.connect()
			q.subscribe()
			for range steps {
				q.takeStep()
			}
			for q.awaitDeliveries(); len(q.unacked) > 0; q.awaitDeliveries() {
				q.acknowledge("ACK")
			}
			q.send(1) // This message arrives last, so it reveals any that should be gone.
			q.awaitDeliveries()
		})
	}
}

// sessionQueue is the model of a session queue, together with its sender and its subscriber.
type sessionQueue struct {
	t                  *testing.T
	rand               *rand.Rand
	nodes              []*node
	destination        string
	sender, subscriber *rig.Client
	ackMode            string
	prefetch           int
	sentCount          int
	waiting, unacked   []*sessionMessage // waiting is sorted by number, and unacked by the time of delivery
}

type sessionMessage struct {
	number, deliveryCount int
	ackID                 string
}

func (q *sessionQueue) connect() *rig.Client {
	return rig.Connect(q.t, q.nodes[q.rand.IntN(len(q.nodes))].ListenerAddr("tcp"))
}

// takeStep mostly does not wait for the deliveries that are due, so that they race with the step.
func (q *sessionQueue) takeStep() {
	switch n := q.rand.IntN(100); {
	case n < 15 && len(q.waiting) < 50:
		q.send(1 + q.rand.IntN(12))
	case n < 25:
		q.leave()
		q.subscribe()
	case n < 45 || len(q.unacked) == 0:
		q.awaitDeliveries() // Otherwise the model cannot know which messages precede the requeued ones.
		if len(q.unacked) > 0 {
			q.acknowledge("NACK", "x-delay", "0")
		}
	case n < 50:
		q.acknowledge("NACK", "requeue", "false")
	default:
		q.acknowledge("ACK")
	}
}

func (q *sessionQueue) newSend(headers ...string) stompclient.Frame {
	q.sentCount++
	q.waiting = append(q.waiting, &sessionMessage{number: q.sentCount})
	return rig.Send(q.destination, fmt.Sprint(q.destination, " ", q.sentCount), headers...)
}

// send sends messages without waiting until they are stored.
func (q *sessionQueue) send(count int) {
	if q.rand.IntN(8) > 0 {
		for range count {
			q.sender.SendFrame(q.newSend())
		}
		return
	}
	q.sender.SendCommand("BEGIN", "transaction", "t")
	for range count {
		q.sender.SendFrame(q.newSend("transaction", "t"))
	}
	q.sender.SendWithReceipt("COMMIT", "transaction", "t")
}

func (q *sessionQueue) subscribe() {
	q.ackMode, q.prefetch = []string{"client", "client-individual"}[q.rand.IntN(2)], 1<<q.rand.IntN(6)
	q.confirm(rig.Subscribe("s", q.destination, "ack", q.ackMode, "prefetch-count", strconv.Itoa(q.prefetch)))
}

// leave ends the subscription with UNSUBSCRIBE, with DISCONNECT or by closing the socket.
func (q *sessionQueue) leave() {
	switch q.rand.IntN(4) {
	case 0:
		q.confirm(rig.Frame("DISCONNECT"))
		q.subscriber = q.connect()
	case 1:
		q.awaitDeliveries() // Otherwise the server may count deliveries that the client never sees.
		_ = q.subscriber.NetConn().(*net.TCPConn).CloseWrite()
		if err := q.subscriber.ExpectClose(poll.Timeout); err != nil {
			q.t.Fatal(err)
		}
		q.subscriber = q.connect()
	default:
		q.confirm(rig.Frame("UNSUBSCRIBE", "id", "s"))
	}
	q.requeue(q.unacked)
	q.unacked = nil
}

func (q *sessionQueue) requeue(messages []*sessionMessage) {
	q.waiting = append(q.waiting, messages...)
	slices.SortFunc(q.waiting, func(a, b *sessionMessage) int { return a.number - b.number })
}

// acknowledge sends an ACK or a NACK for a random unacked message, sometimes in a transaction.
func (q *sessionQueue) acknowledge(command string, headers ...string) {
	first, last := 0, q.rand.IntN(len(q.unacked))
	if q.ackMode != "client" {
		first = last
	}
	f := rig.Frame(command, append(headers, "id", q.unacked[last].ackID)...)
	if n := q.rand.IntN(16); n < 3 {
		q.subscriber.SendCommand("BEGIN", "transaction", "t")
		q.subscriber.SendCommand(command, append(headers, "id", q.unacked[last].ackID, "transaction", "t")...)
		if n == 0 {
			q.subscriber.SendCommand("ABORT", "transaction", "t")
			return
		}
		if n == 1 { // A SEND makes the COMMIT write a redo record.
			q.subscriber.SendFrame(rig.Send(q.destination+"-other", "x", "transaction", "t"))
		}
		f = rig.Frame("COMMIT", "transaction", "t")
	}
	if slices.Contains(headers, "x-delay") {
		q.requeue(q.unacked[first : last+1])
	}
	q.unacked = slices.Delete(q.unacked, first, last+1)
	q.confirm(f)
}

// confirm sends a frame from the subscriber, and checks the messages that precede its RECEIPT.
func (q *sessionQueue) confirm(f stompclient.Frame) {
	f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "r"})
	q.subscriber.SendFrame(f)
	for f := q.subscriber.ReadAny(); f.Command != "RECEIPT"; f = q.subscriber.ReadAny() {
		q.checkDelivery(f)
	}
}

func (q *sessionQueue) isDeliveryDue() bool { return len(q.waiting) > 0 && len(q.unacked) < q.prefetch }

func (q *sessionQueue) awaitDeliveries() {
	for q.isDeliveryDue() {
		q.checkDelivery(q.subscriber.ReadAny())
	}
}

func (q *sessionQueue) checkDelivery(f stompclient.Frame) {
	if !q.isDeliveryDue() {
		q.t.Fatalf("got %s with %d messages waiting, %d unacked and prefetch %d", f, len(q.waiting), len(q.unacked), q.prefetch)
	}
	m := q.waiting[0]
	if string(f.Body) != fmt.Sprint(q.destination, " ", m.number) {
		q.t.Fatalf("got %s, want message %d", f, m.number)
	}
	// With several nodes, a first delivery may be flagged too, and each node counts for itself.
	isFlagged, isExact := f.Get("redelivered") == "true", len(q.nodes) == 1
	if m.deliveryCount > 0 && !isFlagged || m.deliveryCount == 0 && isFlagged && isExact {
		q.t.Fatalf("got %s after %d earlier deliveries", f, m.deliveryCount)
	}
	m.deliveryCount++
	m.ackID, q.waiting, q.unacked = f.Get("ack"), q.waiting[1:], append(q.unacked, m)
}
