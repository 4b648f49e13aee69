package storedtopic

import (
	"bytes"
	"encoding/gob"
	"math"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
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

// TestCheckpointsFitIntoMessage encodes as many checkpoints and acks as are allowed, after a trillion messages.
func TestCheckpointsFitIntoMessage(t *testing.T) {
	t.Parallel()
	const seq, headerBytes = 1e12, 100
	for _, maxPayload := range []uint64{64 << 10, 1 << 20, 8 << 20} {
		all := make(checkpoints)
		for i := range maxPayload / payloadPerCheckpoint {
			point := checkpoint{Floor: seq, ElectedAt: math.MaxInt64, DoubtUntil: seq}
			if i < min(maxSavedWords, maxPayload/payloadPerWord) {
				point.Acked = stream.SequenceSet{seq / 64: math.MaxUint64}
			}
			all[math.MaxUint64-i] = point
		}
		var value bytes.Buffer
		if err := gob.NewEncoder(&value).Encode(all); err != nil || value.Len()+headerBytes > int(maxPayload) {
			t.Errorf("got %d bytes (%v) for a max_payload of %d", value.Len(), err, maxPayload)
		}
	}
}
