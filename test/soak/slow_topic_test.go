package soak_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	topicBodySize = 1 << 10
	// stalledSubscriptionCount is the number of subscriptions of the client that stops reading. The number is high so
	// that the client's socket fills up quickly.
	stalledSubscriptionCount = 80
	// topicMessageCount is enough to fill the buffers of that client.
	topicMessageCount = 400
)

// TestSlowTopicReader checks that a topic subscriber that stops reading does not block 50 other subscribers, with both
// values of limits.slow_consumer.
// Regression test for nats-io/nats-server#2488 and traffic-hunter/titan#129.
func TestSlowTopicReader(t *testing.T) {
	tier.Long(t)
	for _, action := range []string{"close", "drop"} {
		t.Run(action, func(t *testing.T) {
			// If the server waited for the stalled client, the others would time out long before limits.write_stall.
			srv := testserver.Start(t, "--limits-body", "256KiB", "--limits-pending-bytes", "1MiB", "--limits-write-stall", "10m",
				"--limits-slow-consumer", action, "--limits-overflow-bytes", "128KiB")
			r, stalled := newSlowTopicFixture(t, srv), rig.Connect(t, srv.TCPAddr)
			for i := range stalledSubscriptionCount {
				stalled.Subscribe(fmt.Sprint(i), r.topic)
			}
			for number := range topicMessageCount {
				if err := r.publish(number); err != nil {
					t.Fatal(err)
				}
			}
			if action == "drop" {
				r.expectDroppedMessages(t, stalled.Conn)
			} else {
				expectDisconnected(t, stalled.Conn)
				srv.WaitForLog(t, "client.slow")
			}
		})
	}
}

// expectDisconnected reads what the server sent to a stalled reader before it closed the connection: messages in order
// and without gaps, possibly followed by an ERROR.
func expectDisconnected(t *testing.T, c *stompclient.Conn) {
	t.Helper()
	nextNumberByID := map[string]int{}
	for {
		f, err := c.Read(poll.Timeout)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatal("the connection of a reader that was too slow is still open")
		}
		if err != nil {
			return // The connection was closed, possibly in the middle of a frame.
		}
		if f.Command == "ERROR" {
			if got := f.Get("message"); got != "slow consumer" {
				t.Fatalf("got %s, want the ERROR slow consumer", f)
			}
			continue
		}
		number, err := parsePayload(f.Body)
		if err != nil {
			t.Fatal(err)
		}
		id := f.Get("subscription")
		if number != nextNumberByID[id] {
			t.Fatalf("subscription %s got message %d, want %d: no message may be dropped", id, number, nextNumberByID[id])
		}
		nextNumberByID[id]++
	}
}

// slowTopicFixture holds the 50 healthy subscribers and the publisher.
type slowTopicFixture struct {
	topic     string
	publisher *rig.Client
	conns     []*stompclient.Conn
}

func newSlowTopicFixture(t *testing.T, srv *testserver.Server) *slowTopicFixture {
	t.Helper()
	r := &slowTopicFixture{topic: "/topic/slow", publisher: rig.Connect(t, srv.TCPAddr)}
	for range healthyReaderCount {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", r.topic))
		r.conns = append(r.conns, c.Conn)
	}
	return r
}

// publish sends a message, and checks that each healthy subscriber receives it next.
func (r *slowTopicFixture) publish(number int) error {
	body := makeNumberedPayload(topicBodySize, number)
	if err := r.publisher.Send(rig.Send(r.topic, body)); err != nil {
		return err
	}
	for i, c := range r.conns {
		if f, err := c.Expect("MESSAGE", poll.Timeout); err != nil || !bytes.Equal(f.Body, body) {
			return unexpectedReadError(f, err, fmt.Sprintf("message %d for subscriber %d", number, i))
		}
	}
	return nil
}

// expectDroppedMessages resumes reading on c, a subscriber that had stopped reading. The server must have
// limits.slow_consumer set to drop. The method checks that c has missed some messages and received the others in order.
// It also checks that c still receives new messages.
func (r *slowTopicFixture) expectDroppedMessages(t *testing.T, c *stompclient.Conn) {
	t.Helper()
	const endMessageNumber = 1 << 20
	done := make(chan struct{})
	var group errorGroup
	group.start(func() error {
		// Publish extra messages, called markers, until c receives one, which shows that c has caught up.
		tick := time.NewTicker(sendInterval)
		defer tick.Stop()
		for {
			if err := r.publish(endMessageNumber); err != nil {
				return err
			}
			select {
			case <-done:
				return nil
			case <-tick.C:
			}
		}
	})
	receivedCount, lastNumberByID := 0, map[string]int{}
	for endMessageCount := 0; endMessageCount < stalledSubscriptionCount; {
		f, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Errorf("a slow reader under slow_consumer: drop: %v", err)
			break
		}
		number, err := parsePayload(f.Body)
		if err != nil {
			t.Error(err)
			break
		}
		id := f.Get("subscription")
		if previousNumber, found := lastNumberByID[id]; found && (number < previousNumber || number == previousNumber && number != endMessageNumber) {
			t.Errorf("subscription %s got message %d after %d", id, number, previousNumber)
		}
		if number == endMessageNumber && lastNumberByID[id] != endMessageNumber {
			endMessageCount++
		}
		if number != endMessageNumber {
			receivedCount++
		}
		lastNumberByID[id] = number
	}
	close(done)
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	if deliveryCountWithoutDrops := stalledSubscriptionCount * topicMessageCount; receivedCount == 0 || receivedCount >= deliveryCountWithoutDrops {
		t.Errorf("a slow reader got %d of %d messages, want some to be dropped", receivedCount, deliveryCountWithoutDrops)
	}
}
