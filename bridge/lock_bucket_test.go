package bridge_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestLockBucketGrows saves and replaces the checkpoints of three streams with many durable subscriptions each.
func TestLockBucketGrows(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		existing := jetstream.KeyValueConfig{Bucket: broker.LockBucket, LimitMarkerTTL: time.Second, MaxBytes: 1 << 20}
		if _, err := node.JS.CreateOrUpdateKeyValue(t.Context(), existing); err != nil {
			t.Fatal(err)
		}
		for i := range 6 {
			key := fmt.Sprint("checkpoints.", i%3)
			_, revision, err := node.Locker.Load(t.Context(), key)
			if err == nil {
				err = node.Locker.Save(t.Context(), key, make([]byte, 900_000+i), revision)
			}
			if err != nil {
				t.Fatalf("value %d: %v", i, err)
			}
		}
	})
}
