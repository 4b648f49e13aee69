package messaging_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// historyLength is the number of frames that a failure prints.
const historyLength = 120

// client is a STOMP client with at most one subscription and one open transaction.
type client struct {
	name     string
	node     int
	conn     *stompclient.Conn // nil while disconnected
	consumer *consumer         // nil without a subscription
	ackIDs   map[*message]string
	// arrived holds the MESSAGE frames that the model has not accepted yet, oldest first.
	arrived     []stompclient.Frame
	transaction *transaction
}

// transaction is an open transaction.
type transaction struct {
	acknowledged []*message
	effects      []func() // applied to the model at COMMIT
}

// incoming is the result of one read from a connection.
type incoming struct {
	client *client
	conn   *stompclient.Conn
	frame  stompclient.Frame
	err    error
}

// connect opens a connection and starts a goroutine that passes its frames to r.incoming.
func (r *run) connect(c *client) {
	conn, err := rig.Open(r.nodes[c.node].ListenerAddr("tcp"))
	if err != nil {
		r.fatalf("%s: %v", c.name, err)
	}
	c.conn = conn
	r.readers.Go(func() {
		defer conn.Close()
		for {
			f, err := conn.Read(time.Hour)
			select {
			case r.incoming <- incoming{c, conn, f, err}:
			case <-r.t.Context().Done():
				return
			}
			if err != nil {
				return
			}
		}
	})
}

// send sends a frame without waiting, and counts it as a step.
func (r *run) send(c *client, f stompclient.Frame) {
	if c.conn == nil {
		r.connect(c)
	}
	r.stepCount++
	r.record(c, "sends", f)
	if err := c.conn.Send(f); err != nil {
		r.fatalf("%s: %v", c.name, err)
	}
}

// confirm sends a frame and waits for its RECEIPT.
func (r *run) confirm(c *client, f stompclient.Frame) {
	f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "r"})
	r.send(c, f)
	for {
		in, ok := r.receive()
		if !ok {
			r.fatalf("%s got no RECEIPT", c.name)
		}
		if in.client == c && in.frame.Command == "RECEIPT" {
			return
		}
	}
}

// receive waits for a frame on any open connection, and appends a MESSAGE to its client's list. It returns false after
// poll.Timeout.
func (r *run) receive() (incoming, bool) {
	timeout := time.NewTimer(poll.Timeout)
	defer timeout.Stop()
	for {
		select {
		case <-timeout.C:
			return incoming{}, false
		case in := <-r.incoming:
			switch c := in.client; {
			case in.conn != c.conn:
				continue // The test has closed that connection.
			case in.frame.Command == "MESSAGE" && c.consumer != nil:
				r.record(c, "receives", in.frame)
				c.arrived = append(c.arrived, in.frame)
			case in.err != nil || in.frame.Command != "RECEIPT":
				r.fatalf("%s got %s, %v", c.name, in.frame, in.err)
			}
			return in, true
		}
	}
}

// closeConn resets the connection, and waits until the server has ended the session.
func (r *run) closeConn(c *client) {
	_ = c.conn.Reset() // After DISCONNECT, the connection may be closed already.
	c.conn, c.transaction = nil, nil
	select {
	case <-r.endedSessions:
	case <-time.After(poll.Timeout):
		r.fatalf("the server has not ended the session of %s", c.name)
	}
}

// acceptArrived passes the messages that c has received to the model, until the model refuses one. It returns the
// number of accepted messages and the reason for the refusal.
func (r *run) acceptArrived(c *client) (int, error) {
	for n := 0; ; n++ {
		if len(c.arrived) == 0 {
			return n, nil
		}
		f := c.arrived[0]
		m := r.messages[string(f.Body)]
		if m == nil {
			r.fatalf("%s got %s, which was not sent to this queue", c.name, f)
		}
		if err := r.queue.checkDelivery(c.consumer, m, f.Get("redelivered") == "true"); err != nil {
			return n, fmt.Errorf("%s got %v, but %w", c.name, m, err)
		}
		count, _ := strconv.Atoi(f.Get("x-delivery-count"))
		if m.wasDelivered && (f.Get("x-seq") != m.storedSeq || count <= m.deliveryCount) {
			r.fatalf("%s got %s after delivery %d with x-seq %s", c.name, f, m.deliveryCount, m.storedSeq)
		}
		m.storedSeq, m.deliveryCount = f.Get("x-seq"), count
		r.queue.deliver(c.consumer, m)
		c.ackIDs[m], c.arrived = f.Get("ack"), c.arrived[1:]
	}
}

// finishStep waits until the server has delivered everything that the model can deliver.
//
// Frames on different connections arrive in no particular order. A delivery that the model refuses may therefore become
// valid after a delivery to another client, and is an error only if that never happens.
func (r *run) finishStep() {
	r.queue.markSetAside()
	for {
		var refusals []error
		acceptedCount := 0
		for _, c := range r.clients {
			n, err := r.acceptArrived(c)
			acceptedCount += n
			if err != nil {
				refusals = append(refusals, err)
			}
		}
		if acceptedCount > 0 {
			continue
		}
		consumer, m := r.queue.nextDelivery()
		if consumer == nil && refusals == nil {
			r.queue.endStep()
			if r.hasFailingConsumers && time.Since(r.restartedAt) > ackCheckInterval {
				r.restartAckTimeouts(nil)
			}
			return
		}
		if consumer != nil {
			if _, ok := r.receive(); ok {
				continue
			}
		}
		if refusals != nil {
			r.fatalf("%v", refusals)
		}
		r.fatalf("%s has room for %v, which was not delivered", consumer.name, m)
	}
}

// historyEntry is a frame that a client sent or received.
type historyEntry struct {
	step         int
	client, verb string
	frame        stompclient.Frame
}

func (r *run) record(c *client, verb string, f stompclient.Frame) {
	r.history = append(r.history[max(0, len(r.history)-historyLength):], historyEntry{r.stepCount, c.name, verb, f})
}

// fatalf prints the last frames and the state of the model, and fails the test.
func (r *run) fatalf(format string, args ...any) {
	r.t.Helper()
	var lines []string
	for _, e := range r.history {
		line := fmt.Sprintf("%d %s %s %s %s", e.step, e.client, e.verb, e.frame.Command, e.frame.Body)
		for _, h := range e.frame.Headers {
			if !slices.Contains([]string{"destination", "subscription", "message-id", "content-length", "receipt"}, h.Name) {
				line += " " + h.Name + ":" + h.Value
			}
		}
		lines = append(lines, line)
	}
	for _, c := range r.queue.consumers {
		lines = append(lines, fmt.Sprintf("%s: selector %q, ack %s, prefetch %d, priority %d, active %t, owns %v, unacked %v",
			c.name, c.selector.text, c.ackMode, c.prefetch, c.priority, r.queue.active == c, r.queue.ownedGroups(c), c.unacked))
	}
	r.t.Logf("%s\n%d messages are waiting", strings.Join(lines, "\n"), len(r.queue.waiting))
	r.t.Fatalf("seed %d, queue %s, step %d: %s", *seed, r.queueName, r.stepCount, fmt.Sprintf(format, args...))
}
