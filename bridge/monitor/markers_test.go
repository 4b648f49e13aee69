package monitor_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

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
