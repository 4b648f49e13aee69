package bridge_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestSettingsAreAppliedAfterTimeout keeps a stream locked for longer than one attempt to update it takes.
func TestSettingsAreAppliedAfterTimeout(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, name := bridgetest.StartExternalNATS(t), queue.StreamName("q")
		bridgetest.NewExternalNode(t, srv, nil).MustSend("/queue/q", "0")
		node := bridgetest.NewExternalNode(t, srv, func(cfg *bridge.Config) {
			cfg.Queues.DedupWindow, cfg.PublishTimeout = time.Hour, time.Second
		})
		locks, err := node.JS.CreateOrUpdateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: broker.LockBucket, LimitMarkerTTL: time.Second})
		if err == nil {
			_, err = locks.Create(t.Context(), "stream."+name, nil, jetstream.KeyTTL(3*time.Second))
		}
		if err != nil {
			t.Fatal(err)
		}
		bridge.ApplySettingsToCluster(node.Bridge)
		if info, err := node.Streams.StreamInfo(t.Context(), name); err != nil || info.Config.Duplicates != time.Hour {
			t.Errorf("got %+v (%v), want a duplicate window of one hour", info, err)
		}
	})
}
