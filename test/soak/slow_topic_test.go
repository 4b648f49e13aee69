package soak_test

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

const (
	topicBodySize = 1 << 10
	// stalledSubscriptions is the number of subscriptions of the client that stops reading. The number is high so that
	// the client's socket fills up quickly.
	stalledSubscriptions = 80
	// baselineRunMessages is the number of messages published while all clients read. stalledRunMessages is the number
	// published while one client does not read, and is enough for the server to disconnect that client.
	baselineRunMessages, stalledRunMessages = 150, 400
)

// TestSlowTopicReader checks that a topic subscriber that stops reading does not delay 50 other subscribers, with both
// values of limits.slow_consumer.
// It covers reports FR-143 and FR-145 (see test/field/reports_test.go).
func TestSlowTopicReader(t *testing.T) {
	tier.Long(t)
	t.Run("close", func(t *testing.T) {
		srv := testserver.Start(t, "--limits-body", "256KiB", "--limits-pending-bytes", "1MiB", "--limits-write-stall", "1s")
		r := newTopicReaders(t, srv)
		compareGaps(t, func() time.Duration { return r.run(t, baselineRunMessages) }, func(round int) time.Duration {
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
		r := newTopicReaders(t, srv)
		compareGaps(t, func() time.Duration { return r.run(t, baselineRunMessages) }, func(int) time.Duration {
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

// topicReaders holds the 50 healthy subscribers and the publisher.
type topicReaders struct {
	srv       *testserver.Server
	topic     string
	publisher *rig.Client
	conns     []*stompclient.Conn
	runNumber int
}

func newTopicReaders(t *testing.T, srv *testserver.Server) *topicReaders {
	t.Helper()
	r := &topicReaders{srv: srv, topic: "/topic/slow", publisher: rig.Connect(t, srv.TCPAddr)}
	for range healthyReaderCount {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Subscribe("s", r.topic))
		r.conns = append(r.conns, c.Conn)
	}
	return r
}

// runWithStalledReader publishes messages while an additional subscriber does not read, and then passes that
// subscriber's connection to check. It returns the longest time between two messages to a healthy subscriber.
func (r *topicReaders) runWithStalledReader(t *testing.T, check func(*stompclient.Conn)) time.Duration {
	t.Helper()
	c := rig.Connect(t, r.srv.TCPAddr)
	for i := range stalledSubscriptions {
		c.SendFrameWithReceipt(rig.Subscribe(fmt.Sprint(i), r.topic))
	}
	gap := r.run(t, stalledRunMessages)
	check(c.Conn)
	_ = c.Close()
	return gap
}

// run publishes count messages and checks that every subscriber receives them in order. It returns the longest time
// that any subscriber waited between two messages.
func (r *topicReaders) run(t *testing.T, count int) time.Duration {
	t.Helper()
	r.runNumber++
	var group errorGroup
	gapMeters := make([]gapMeter, len(r.conns))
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

func (r *topicReaders) publish(count int) error {
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	for number := range count {
		if err := r.publisher.Send(rig.Send(r.topic, payload(topicBodySize, r.runNumber, number))); err != nil {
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
func (r *topicReaders) expectDroppedMessages(t *testing.T, c *stompclient.Conn) {
	t.Helper()
	const markerNumber = 1 << 20
	done := make(chan struct{})
	var group errorGroup
	group.start(func() error {
		// Publish extra messages, called markers, until c receives one, which shows that c has caught up. The healthy
		// subscribers receive the markers too, so read the markers from their connections as well.
		tick := time.NewTicker(sendInterval)
		defer tick.Stop()
		for {
			if err := r.publisher.Send(rig.Send(r.topic, payload(topicBodySize, r.runNumber, markerNumber))); err != nil {
				return err
			}
			for _, healthy := range r.conns {
				f, err := healthy.Expect("MESSAGE", poll.Timeout)
				if err == nil {
					err = checkPayload(f, r.runNumber, markerNumber)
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
	received, lastNumber := 0, map[string]int{}
	for markersSeen := 0; markersSeen < stalledSubscriptions; {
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
		if previousNumber, found := lastNumber[id]; found && (number < previousNumber || number == previousNumber && number != markerNumber) {
			t.Errorf("subscription %s got message %d after %d", id, number, previousNumber)
		}
		if number == markerNumber && lastNumber[id] != markerNumber {
			markersSeen++
		}
		if number != markerNumber {
			received++
		}
		lastNumber[id] = number
	}
	close(done)
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
	if total := stalledSubscriptions * stalledRunMessages; received == 0 || received >= total {
		t.Errorf("a slow reader got %d of %d messages, want some to be dropped", received, total)
	}
}
