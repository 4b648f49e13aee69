package security_test

import (
	"maps"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// TestRepeatBypassesNoPolicyOrLimit sends repeated messages that break one rule each. None of their copies may be
// stored.
func TestRepeatBypassesNoPolicyOrLimit(t *testing.T) {
	t.Parallel()
	const policy = "p, ann, queues, a, write, allow\np, ann, queues, b, write, allow\n"
	s := startPolicyServer(t, policy, func(cfg *connector.Config) {
		cfg.Limits.Body, cfg.Limits.TransactionFrames, cfg.Limits.TransactionBytes = 64<<10, 10, 512<<10
		cfg.Queues.MaxBytes = 256 << 10
	})
	repeat := func(destination, count string, size int, headerPairs ...string) stompclient.Frame {
		return rig.Send(destination, strings.Repeat("x", size),
			append(headerPairs, "AMQ_SCHEDULED_PERIOD", "3600000", "AMQ_SCHEDULED_REPEAT", count)...)
	}
	s.loginAs("ann").SendFrameWithReceipt(repeat("a,b", "4", 1))
	_, js := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
	for _, tt := range []struct {
		destination, count string
		size               int
		want               string
	}{
		{"c", "1", 1, "access denied"},
		{"a,c", "1", 1, "access denied"},
		{"a", "10", 1, "limits.transaction_frames"},
		{"a,b", "5", 1, "limits.transaction_frames"},
		{"a", "9", 60 << 10, "limits.transaction_bytes"},
		{"a,b", "4", 60 << 10, "limits.transaction_bytes"},
		{"a", "4", 60 << 10, "queue full"},
	} {
		s.loginAs("ann").ExpectRefusal(repeat(tt.destination, tt.count, tt.size), tt.want)
	}

	// In a transaction, the copies of all SENDs add up.
	ann := s.loginAs("ann")
	ann.SendCommand("BEGIN", "transaction", "t")
	ann.SendFrameWithReceipt(repeat("a", "5", 1, "transaction", "t"))
	ann.ExpectRefusal(repeat("a", "5", 1, "transaction", "t"), "limits.transaction_frames")

	ann = s.loginAs("ann")
	ann.SendCommand("BEGIN", "transaction", "t")
	ann.SendFrameWithReceipt(repeat("a,b", "1", 1, "transaction", "t"))
	s.setPolicy("p, ann, queues, a, write, allow\n")
	ann.ExpectRefusal(rig.Frame("COMMIT", "transaction", "t"), "access denied")

	got := map[string]uint64{"a": rig.QueueLength(t, js, "a"), "b": rig.QueueLength(t, js, "b")}
	if want := map[string]uint64{"a": 5, "b": 5}; !maps.Equal(got, want) {
		t.Errorf("got the queue lengths %v, want %v", got, want)
	}
}
