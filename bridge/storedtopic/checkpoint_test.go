package storedtopic

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestConsumerWithoutCheckpoint looks at a consumer that is an hour old, and has just had an election.
func TestConsumerWithoutCheckpoint(t *testing.T) {
	t.Parallel()
	now := time.Now()
	info := &jetstream.ConsumerInfo{
		Created: now.Add(-time.Hour), TimeStamp: now,
		Cluster: &jetstream.ClusterInfo{LeaderSince: &now, Replicas: make([]*jetstream.PeerInfo, 2)},
	}
	for name, tt := range map[string]struct {
		lastCheckAt time.Time
		wantTrust   bool
	}{
		"the node has just started, so the acks are unknown": {now, true},
		"an outage began when the consumer was created":      {info.Created, false},
	} {
		cfg := Config{lastCheckAt: new(atomic.Pointer[time.Time])}
		cfg.lastCheckAt.Store(&tt.lastCheckAt)
		if got := cfg.findCheckpoint(nil, &jetstream.StreamInfo{}, info).isTrusted(info); got != tt.wantTrust {
			t.Errorf("%s: trusted is %t", name, got)
		}
	}
}
