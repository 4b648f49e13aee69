//go:build linux

package security_test

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	// roundInterval is the time between the starts of two rounds of a workload.
	roundInterval = 40 * time.Millisecond
	// maxStall is the longest time that one round may take.
	maxStall = 5 * time.Second
	// backlogSize is the number of messages that wait in each of ann's offline subscriptions.
	backlogSize = 50

	// eve may read publicTopic and publicStoredTopic.
	publicTopic, publicStoredTopic = "/topic/public/news", "/topic-store/public/news"
)

// offlineSubscriptions lists the subscriptions that hold a backlog during the attack.
var offlineSubscriptions = []struct {
	topic     string
	subscribe stompclient.Frame
}{
	{"/topic/ann/offline", rig.Subscribe("offline", "/topic/ann/offline", "durable", "true")},
	{"/topic/VirtualTopic.ann", rig.Subscribe("virtual", "/queue/Consumer.A.VirtualTopic.ann")},
}

// victim is the well-behaved user ann.
type victim struct {
	t   testing.TB
	srv *testserver.Server
	nc  *nats.Conn
	js  jetstream.JetStream
}

// workload is something that ann does repeatedly. Each round uses a different body.
type workload struct {
	name     string
	runRound func(body string) error
}

// result is the outcome of a workload. It has one latency for each successful round.
type result struct {
	name      string
	latencies []time.Duration
	err       error
}

// newVictim creates ann's offline subscriptions with their backlog, and an empty queue that nobody uses.
func newVictim(t testing.TB, srv *testserver.Server) *victim {
	v := &victim{t: t, srv: srv}
	v.nc, v.js = connectNATS(t, srv)
	c := v.login()
	c.Subscribe("idle", "/queue/ann/idle")
	for _, s := range offlineSubscriptions {
		c.SendFrameWithReceipt(s.subscribe)
	}
	c.SendWithReceipt("DISCONNECT")
	c = v.login()
	for _, s := range offlineSubscriptions {
		for i := range backlogSize {
			c.SendFrameWithReceipt(rig.Send(s.topic, strconv.Itoa(i)))
		}
	}
	return v
}

func (v *victim) login() *rig.Client {
	v.t.Helper()
	return rig.Connect(v.t, v.srv.TCPAddr, "login", "ann", "passcode", password)
}

// subscribe opens a connection with one subscription, whose id is its destination.
func (v *victim) subscribe(destination string, headerPairs ...string) *stompclient.Conn {
	v.t.Helper()
	c := v.login()
	c.Subscribe(destination, destination, append(headerPairs, "ack", "client-individual")...)
	return c.Conn
}

// startWorkloads starts all workloads. stop ends them and returns their results. It may be called more than once.
func (v *victim) startWorkloads() (stop func() []result) {
	v.startResponders()
	workloads := []workload{
		{"queue", v.newRoundTrip("/queue/ann/orders")},
		{"topic", v.newRoundTrip(publicTopic)},
		{"topic with a selector", v.newRoundTrip("/topic/public/offers", "selector", "sender = 'ann'")},
		{"stored topic", v.newRoundTrip(publicStoredTopic)},
		{"durable subscription", v.newRoundTrip("/topic/ann/prices", "durable", "true")},
		{"user destination", v.newRoundTrip("/user/queue/inbox")},
		{"commit of sends", v.newCommitOfSends()},
		{"commit of an ack and a send", v.newCommitOfAck()},
		{"dead letter", v.newDeadLetter("ann/poison")},
		{"request to a STOMP responder", v.newRequest("stomp")},
		{"request to a native responder", v.newRequest("native")},
	}
	results, stopped := make([]result, len(workloads)), make(chan struct{})
	var wg sync.WaitGroup
	for i, w := range workloads {
		// The first round creates queues and streams, so it is not measured.
		if err := w.runRound("first"); err != nil {
			v.t.Fatalf("%s, before the attack: %v", w.name, err)
		}
		defer wg.Go(func() { results[i] = w.repeat(stopped) })
	}
	return sync.OnceValue(func() []result {
		close(stopped)
		wg.Wait()
		return results
	})
}

// repeat runs rounds on a fixed schedule until stopped is closed or a round fails. Latency is measured from the
// scheduled start, so a stall counts for every round that it delays.
func (w workload) repeat(stopped <-chan struct{}) result {
	r := result{name: w.name}
	for scheduledAt := time.Now(); ; scheduledAt = scheduledAt.Add(roundInterval) {
		time.Sleep(time.Until(scheduledAt))
		start := time.Now()
		r.err = w.runRound(strconv.Itoa(len(r.latencies)))
		if elapsed := time.Since(start); r.err == nil && elapsed > maxStall {
			r.err = fmt.Errorf("stalled for %v", elapsed)
		}
		if r.err != nil {
			return r
		}
		r.latencies = append(r.latencies, time.Since(scheduledAt))
		select {
		case <-stopped:
			return r
		default:
		}
	}
}

// newRoundTrip returns a round that sends a message to destination, receives it and acks it.
func (v *victim) newRoundTrip(destination string, subscribeHeaders ...string) func(string) error {
	consumer, producer := v.subscribe(destination, subscribeHeaders...), v.login().Conn
	return func(body string) error {
		if err := confirm(producer, rig.Send(destination, body, "sender", "ann")); err != nil {
			return err
		}
		return receive(consumer, body, "ACK")
	}
}

// newCommitOfSends returns a round that commits messages to two queues, a topic and a durable subscription.
func (v *victim) newCommitOfSends() func(string) error {
	destinations := []string{"/queue/ann/tx1", "/queue/ann/tx2", "/topic/ann/tx3", "/topic/ann/tx4"}
	producer, consumers := v.login().Conn, make([]*rig.Client, len(destinations))
	for i, destination := range destinations {
		consumers[i] = v.login()
		consumers[i].Subscribe(destination, destination, "durable", strconv.FormatBool(i == 3))
	}
	return func(body string) error {
		var sends []stompclient.Frame
		for _, destination := range destinations {
			sends = append(sends, rig.Send(destination, body, "transaction", "t"))
		}
		err := commit(producer, sends...)
		for i := 0; i < len(consumers) && err == nil; i++ {
			_, err = expectMessage(consumers[i].Conn, body)
		}
		return err
	}
}

// newCommitOfAck returns a round that moves a message from one queue to another in a transaction.
func (v *victim) newCommitOfAck() func(string) error {
	worker, resultConsumer := v.subscribe("/queue/ann/jobs"), v.login()
	resultConsumer.Subscribe("1", "/queue/ann/results")
	return func(body string) error {
		if err := worker.Send(rig.Send("/queue/ann/jobs", body)); err != nil {
			return err
		}
		m, err := expectMessage(worker, body)
		if err == nil {
			err = commit(worker, rig.Frame("ACK", "id", m.Get("ack"), "transaction", "t"), rig.Send("/queue/ann/results", body, "transaction", "t"))
		}
		if err == nil {
			_, err = expectMessage(resultConsumer.Conn, body)
		}
		return err
	}
}

// newDeadLetter returns a round that rejects a message of the queue and receives it from the dead-letter queue.
func (v *victim) newDeadLetter(queue string) func(string) error {
	producer, consumer, deadLetterConsumer := v.login().Conn, v.subscribe("/queue/"+queue), v.subscribe("/queue/dlq/"+queue)
	return func(body string) error {
		if err := confirm(producer, rig.Send("/queue/"+queue, body)); err != nil {
			return err
		}
		if err := receive(consumer, body, "NACK", "requeue", "false"); err != nil {
			return err
		}
		return receive(deadLetterConsumer, body, "ACK")
	}
}

// startResponders starts a STOMP responder and a native responder, which both echo the request. A reply that cannot be
// sent makes the request time out, so the responders ignore errors.
func (v *victim) startResponders() {
	var wg sync.WaitGroup
	v.t.Cleanup(wg.Wait) // This runs after the responder's connection has been closed.
	responder := v.login()
	responder.Subscribe("1", "/query/ann/stomp")
	wg.Go(func() {
		for m, err := responder.Read(time.Hour); err == nil; m, err = responder.Read(time.Hour) {
			_ = responder.Send(rig.Send(m.Get("reply-to"), m.Body))
		}
	})
	// "q" is the default queue group of NATS services.
	_, err := v.nc.QueueSubscribe("stomp.query.ann.native", "q", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	if err = errors.Join(err, v.nc.Flush()); err != nil {
		v.t.Fatal(err)
	}
}

// newRequest returns a round that sends a request to a service and expects the echo.
func (v *victim) newRequest(service string) func(string) error {
	c := v.login()
	c.Subscribe("1", "/reply/r")
	return func(body string) error {
		if err := c.Send(rig.Send("/query/ann/"+service, body, "reply-to", "/reply/r", "timeout", "5000")); err != nil {
			return err
		}
		m, err := c.Expect("MESSAGE", poll.Timeout)
		if err == nil && (m.Get("x-error") != "" || string(m.Body) != body) {
			return fmt.Errorf("got %s, want the body %q", m, body)
		}
		return err
	}
}

// checkStoredState checks that the offline subscriptions have kept their backlog, and that the idle queue still exists.
func (v *victim) checkStoredState() {
	if _, err := v.js.Stream(v.t.Context(), rig.QueueStream("ann.idle")); err != nil {
		v.t.Errorf("the idle queue: %v", err)
	}
	for _, s := range offlineSubscriptions {
		c := v.login()
		c.SendFrameWithReceipt(s.subscribe)
		for i := range backlogSize {
			if _, err := expectMessage(c.Conn, strconv.Itoa(i)); err != nil {
				v.t.Errorf("the backlog of %s: %v", s.topic, err)
				break
			}
		}
	}
}

// checkNewResources checks that ann can still connect, and can create and use a queue, a dead-letter queue and a
// durable subscription.
func (v *victim) checkNewResources() {
	for _, w := range []workload{
		{"a new queue with a dead-letter queue", v.newDeadLetter("ann/new")},
		{"a new durable subscription", v.newRoundTrip("/topic/ann/new", "durable", "true")},
	} {
		if err := w.runRound("new"); err != nil {
			v.t.Errorf("%s: %v", w.name, err)
		}
	}
	conn, err := stompclient.DialWebSocket(v.srv.WebSocketURL)
	if err != nil {
		v.t.Fatalf("a new WebSocket: %v", err)
	}
	rig.NewClient(v.t, conn).Login("login", "ann", "passcode", password)
}

func confirm(c *stompclient.Conn, f stompclient.Frame) error { return c.Confirm(f, poll.Timeout) }

// commit sends frames in the transaction "t", and waits for the RECEIPT of the COMMIT.
func commit(c *stompclient.Conn, frames ...stompclient.Frame) error {
	for _, f := range append([]stompclient.Frame{rig.Frame("BEGIN", "transaction", "t")}, frames...) {
		if err := c.Send(f); err != nil {
			return err
		}
	}
	return confirm(c, rig.Frame("COMMIT", "transaction", "t"))
}

// expectMessage reads the next frame, which must be a MESSAGE with the given body.
func expectMessage(c *stompclient.Conn, body string) (stompclient.Frame, error) {
	m, err := c.Expect("MESSAGE", poll.Timeout)
	if err == nil && string(m.Body) != body {
		err = fmt.Errorf("got %s, want the body %q", m, body)
	}
	return m, err
}

// receive expects a MESSAGE with the given body, and responds with command, which is ACK or NACK.
func receive(c *stompclient.Conn, body, command string, headerPairs ...string) error {
	m, err := expectMessage(c, body)
	if err != nil {
		return err
	}
	return confirm(c, rig.Frame(command, append(headerPairs, "id", m.Get("ack"))...))
}
