package storedtopic

import (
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
		var store checkpointStore
		store.lastCheckAt.Store(&tt.lastCheckAt)
		if got := store.find(nil, &jetstream.StreamInfo{}, info).isTrusted(info); got != tt.wantTrust {
			t.Errorf("%s: trusted is %t", name, got)
		}
	}
}
