package soak_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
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
	// baselineMessageCount is the number of messages published while all clients read. messageCountWithStalledReader is
	// the number published while one client does not read, and is enough for the server to disconnect that client.
	baselineMessageCount, messageCountWithStalledReader = 150, 400
)

// TestSlowTopicReader checks that a topic subscriber that stops reading does not delay 50 other subscribers, with both
// values of limits.slow_consumer.
// Regression test for nats-io/nats-server#2488 and traffic-hunter/titan#129.
func TestSlowTopicReader(t *testing.T) {
	tier.Long(t)
	t.Run("close", func(t *testing.T) {
		srv := testserver.Start(t, "--limits-body", "256KiB", "--limits-pending-bytes", "1MiB", "--limits-write-stall", "1s")
		r := newSlowTopicFixture(t, srv)
		compareArrivalGaps(t, func() time.Duration { return r.run(t, baselineMessageCount) }, func(round int) time.Duration {
			return r.runWithStalledReader(t, func(c *stompclient.Conn) {
				poll.Until(t, func() error {
					if got := strings.Count(srv.Log(), "client.slow"); got < round {
						return fmt.Errorf("%d slow readers in the log, want %d", got, round)
					}
					return nil
				})
				expectDisconnected(t, c)
			})
		})
	})
	t.Run("drop", func(t *testing.T) {
		srv := testserver.Start(t, "--limits-body", "256KiB", "--limits-pending-bytes", "1MiB", "--limits-write-stall", "60s",
			"--limits-slow-consumer", "drop")
		r := newSlowTopicFixture(t, srv)
		compareArrivalGaps(t, func() time.Duration { return r.run(t, baselineMessageCount) }, func(int) time.Duration {
			return r.runWithStalledReader(t, func(c *stompclient.Conn) { r.expectDroppedMessages(t, c) })
		})
	})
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
		_, number, err := parsePayload(f.Body)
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
	srv       *testserver.Server
	topic     string
	publisher *rig.Client
	conns     []*stompclient.Conn
	runNumber int
}

func newSlowTopicFixture(t *testing.T, srv *testserver.Server) *slowTopicFixture {
	t.Helper()
	r := &slowTopicFixture{srv: srv, topic: "/topic/slow", publisher: rig.Connect(t, srv.TCPAddr)}
	for range healthyReaderCount {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", r.topic))
		r.conns = append(r.conns, c.Conn)
	}
	return r
}

// runWithStalledReader publishes messages while an additional subscriber does not read, and then passes that
// subscriber's connection to check. It returns the longest time between two messages to a healthy subscriber.
func (r *slowTopicFixture) runWithStalledReader(t *testing.T, check func(*stompclient.Conn)) time.Duration {
	t.Helper()
	c := rig.Connect(t, r.srv.TCPAddr)
	for i := range stalledSubscriptionCount {
		c.SendFrameWithReceipt(rig.Subscribe(fmt.Sprint(i), r.topic))
	}
	gap := r.run(t, messageCountWithStalledReader)
	check(c.Conn)
	_ = c.Close()
	return gap
}

// run publishes count messages and checks that every subscriber receives them in order. It returns the longest time
// that any subscriber waited between two messages.
func (r *slowTopicFixture) run(t *testing.T, count int) time.Duration {
	t.Helper()
	r.runNumber++
	var group errorGroup
	gapMeters := make([]arrivalGapMeter, len(r.conns))
	for i, c := range r.conns {
		group.start(func() error {
			for number := range count {
				f, err := c.Expect("MESSAGE", poll.Timeout)
				if err != nil {
					return fmt.Errorf("subscriber %d, message %d of %d: %w", i, number, count, err)
				}
				if err := checkPayload(f, r.runNumber, number); err != nil {
					return fmt.Errorf("subscriber %d: %w", i, err)
				}
				gapMeters[i].recordArrival()
			}
			return nil
		})
	}
	group.start(func() error { return r.publish(count) })
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	maxGap := time.Duration(0)
	for _, g := range gapMeters {
		maxGap = max(maxGap, g.maxGap)
	}
	return maxGap
}

func (r *slowTopicFixture) publish(count int) error {
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for number := range count {
		if err := r.publisher.Send(rig.Send(r.topic, makeNumberedPayload(topicBodySize, r.runNumber, number))); err != nil {
			return fmt.Errorf("publishing: %w", err)
		}
		<-tick.C
	}
	return nil
}

func checkPayload(f stompclient.Frame, round, number int) error {
	gotRound, gotNumber, err := parsePayload(f.Body)
	if err == nil && (gotRound != round || gotNumber != number) {
		err = fmt.Errorf("got message %d of run %d, want %d of %d", gotNumber, gotRound, number, round)
	}
	return err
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
		// Publish extra messages, called markers, until c receives one, which shows that c has caught up. The healthy
		// subscribers receive the markers too, so read the markers from their connections as well.
		tick := time.NewTicker(sendInterval)
		defer tick.Stop()
		for {
			if err := r.publisher.Send(rig.Send(r.topic, makeNumberedPayload(topicBodySize, r.runNumber, endMessageNumber))); err != nil {
				return err
			}
			for _, healthy := range r.conns {
				f, err := healthy.Expect("MESSAGE", poll.Timeout)
				if err == nil {
					err = checkPayload(f, r.runNumber, endMessageNumber)
				}
				if err != nil {
					return err
				}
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
		_, number, err := parsePayload(f.Body)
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
	if deliveryCountWithoutDrops := stalledSubscriptionCount * messageCountWithStalledReader; receivedCount == 0 || receivedCount >= deliveryCountWithoutDrops {
		t.Errorf("a slow reader got %d of %d messages, want some to be dropped", receivedCount, deliveryCountWithoutDrops)
	}
}
