package monitor_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/markers"
	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/test/poll"
)

// TestMarkersChangeNoFigure checks that the figures of a queue and of the session queues are the same before and after
// two nodes delete their markers at the same time. The first entry of each stream is a marker.
func TestMarkersChangeNoFigure(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	m, _ := newMonitor(t, b)
	createQueue(t, b.JS, "a")
	if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "SESSIONS", Subjects: []string{"stomp.session.>", "_natstomp.once.SESSIONS.>"}}); err != nil {
		t.Fatal(err)
	}
	const messageCount = 8
	for i := range messageCount {
		for stream, subject := range map[string]string{"Q_a": "stomp.queue.a", "SESSIONS": "stomp.session.a"} {
			publish(t, b.JS, fmt.Sprintf("_natstomp.once.%s.%d", stream, i), 1)
			publish(t, b.JS, subject, 1)
		}
	}
	readFigures := func() (text string) {
		list, err := m.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, q := range []monitor.Queue{list.Queues[0], list.Sessions.Queue} {
			if q.MessageCount != messageCount || q.TotalStoredCount != messageCount || q.TotalRemovedCount != 0 {
				t.Errorf("got %+v, want %d stored messages and none removed", q, messageCount)
			}
			text += fmt.Sprintln(q.Bytes, q.OldestMessageAt)
		}
		return text
	}
	before := readFigures()
	deletions := make(chan error)
	for node := range 2 {
		go func() {
			ledger, err := markers.NewLedger(b), error(nil)
			for i := node; i < messageCount; i += 2 {
				err = errors.Join(err, ledger.Delete("Q_a", []string{fmt.Sprint(i)}, false), ledger.Delete("SESSIONS", []string{fmt.Sprint(i)}, false))
			}
			deletions <- err
		}()
	}
	if err := errors.Join(<-deletions, <-deletions); err != nil {
		t.Fatal(err)
	}
	if after := readFigures(); after != before {
		t.Errorf("the sizes and oldest messages changed from\n%sto\n%s", before, after)
	}

	// The ledger forgets a deleted queue.
	if err := b.JS.DeleteStream(t.Context(), "Q_a"); err != nil {
		t.Fatal(err)
	}
	poll.Equal(t, "the entries of the ledger", func() (got, want any) {
		err := markers.NewLedger(b).Delete("SESSIONS", nil, false)
		s, infoErr := b.JS.Stream(t.Context(), markers.StreamName)
		if err = errors.Join(err, infoErr); err != nil {
			t.Fatal(err)
		}
		return s.CachedInfo().State.Msgs, uint64(1)
	})
}

// hookedJetStream calls functions before some requests, so that a test can act between the steps of an operation.
type hookedJetStream struct {
	jetstream.JetStream
	beforeStream  func(name string)
	beforePublish func()
}

func (js *hookedJetStream) Stream(ctx context.Context, name string) (jetstream.Stream, error) {
	js.beforeStream(name)
	return js.JetStream.Stream(ctx, name)
}

func (js *hookedJetStream) Publish(ctx context.Context, subject string, data []byte, opts ...jetstream.PublishOpt) (*jetstream.PubAck, error) {
	js.beforePublish()
	return js.JetStream.Publish(ctx, subject, data, opts...)
}

// TestTotalsDoNotFall lists a queue with two messages while markers are deleted. Totals that are too high must be
// flagged, and totals that are too low must not be reported.
func TestTotalsDoNotFall(t *testing.T) {
	t.Parallel()
	b := startBroker(t)
	js := &hookedJetStream{b.JS, func(string) {}, func() {}}
	hooked := &broker.Broker{ControlConn: b.ControlConn, JS: js}
	m, _ := newMonitor(t, hooked)
	createQueue(t, b.JS, "a")
	publish(t, b.JS, "stomp.queue.a", 3)
	if _, err := b.PurgeSubjectBefore(t.Context(), "Q_a", "stomp.queue.a", 2); err != nil {
		t.Fatal(err)
	}
	expectTotals := func(when string, mayBeInexact bool) {
		list, err := m.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if q := list.Queues[0]; q.HasInexactTotals && !mayBeInexact || !q.HasInexactTotals && (q.TotalStoredCount != 3 || q.TotalRemovedCount != 1) {
			t.Errorf("%s: got %+v, want 3 stored and 1 removed", when, q)
		}
	}
	storeAndDeleteMarker := func(node *broker.Broker, id string) {
		publish(t, b.JS, "_natstomp.once.Q_a."+id, 1)
		if err := markers.NewLedger(node).Delete("Q_a", []string{id}, false); err != nil {
			t.Error(err)
		}
	}
	expectTotals("at the start", false)

	js.beforeStream = func(name string) {
		if name == markers.StreamName {
			storeAndDeleteMarker(b, "1")
		}
	}
	expectTotals("with a ledger that is newer than the stream's state", false)
	js.beforeStream = func(string) {}

	writeCount := 0
	js.beforePublish = func() {
		if writeCount++; writeCount == 2 {
			expectTotals("before a deletion is recorded", true)
			storeAndDeleteMarker(b, "3")
			expectTotals("after another node has recorded its deletion", true)
		}
	}
	storeAndDeleteMarker(hooked, "2")
	expectTotals("at the end", false)
}
