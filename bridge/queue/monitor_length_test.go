package queue_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
)

// TestMarkersChangeNoFigure checks that the figures of a queue and of the session queues are the same before and after
// their markers are deleted. The first entry of each stream is a marker.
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
		for stream, subject := range map[string]string{queue.StreamName("a"): "stomp.queue.a", "SESSIONS": "stomp.session.a"} {
			publish(t, b.JS, fmt.Sprintf("_natstomp.once.%s.%d", stream, i), 1)
			publish(t, b.JS, subject, 1)
		}
	}
	readFigures := func() (text string) {
		list, err := m.List(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, q := range []queue.State{list.Queues[0], list.Sessions.State} {
			if q.MessageCount != messageCount {
				t.Errorf("got %+v, want %d messages", q, messageCount)
			}
			text += fmt.Sprintln(q.Bytes, q.OldestMessageAt)
		}
		return text
	}
	before := readFigures()
	for _, name := range []string{queue.StreamName("a"), "SESSIONS"} {
		if _, err := b.PurgeSubject(t.Context(), name, "_natstomp.once.>"); err != nil {
			t.Fatal(err)
		}
	}
	if after := readFigures(); after != before {
		t.Errorf("the sizes and oldest messages changed from\n%sto\n%s", before, after)
	}
}
