package operator

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// TestNotAcknowledgedWarning covers consumers whose selectors skip an old message. They cause a warning only if they
// leave the messages that they did receive unacked for too long.
func TestNotAcknowledgedWarning(t *testing.T) {
	longAgo := time.Now().Add(-time.Hour)
	noSelector := adminapi.Subscription{Unacked: 1}
	busy, stuck := adminapi.Subscription{Unacked: 2, OldestUnackedAt: time.Now()}, adminapi.Subscription{Unacked: 1, OldestUnackedAt: longAgo}
	for _, tt := range []struct {
		name      string
		consumers []adminapi.Subscription
		want      string
	}{
		{"idle", []adminapi.Subscription{{}}, ""},
		{"selector, recent message", []adminapi.Subscription{busy}, ""},
		{"selector, old message", []adminapi.Subscription{busy, stuck}, "not acknowledged"},
		{"no selector", []adminapi.Subscription{busy, noSelector}, "not acknowledged"},
	} {
		var usage queueUsage
		for i := range tt.consumers {
			usage.addConsumer(&tt.consumers[i])
		}
		q := adminapi.Queue{MessageCount: 10, OldestMessageAt: &longAgo, SubscriberCount: usage.Consumers, Unacked: usage.Unacked}
		if got := queueWarning(&q, &usage); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}

// TestWarningsDespiteOutflow checks that the messages that leave a queue do not hide its problems.
func TestWarningsDespiteOutflow(t *testing.T) {
	for _, tt := range []struct {
		name      string
		length    uint64
		consumers []adminapi.Subscription
		want      string
	}{
		{"a consumer that comes and goes", 10, nil, ""},
		{"an operator has deleted a message", 30_000, nil, "no consumers"},
		{"one of two consumers hangs", 10, []adminapi.Subscription{{Unacked: 1}, {Unacked: 1, IsStalled: true}}, "not acknowledged"},
		{"both consumers work", 10, []adminapi.Subscription{{Unacked: 1}, {Unacked: 1}}, ""},
	} {
		var usage queueUsage
		for i := range tt.consumers {
			usage.addConsumer(&tt.consumers[i])
		}
		q := adminapi.Queue{MessageCount: tt.length, OutPerSecond: 0.2, DeadLetterQueue: "dlq.q", SubscriberCount: usage.Consumers, Unacked: usage.Unacked}
		if got := queueWarning(&q, &usage); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
