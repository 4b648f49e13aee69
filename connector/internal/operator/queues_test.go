package operator

import (
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
)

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
