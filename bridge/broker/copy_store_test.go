package broker_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// TestMissingEndOfTopicsIsDamage checks that a backup does not take the backlog of durable subscriptions for consumed.
func TestMissingEndOfTopicsIsDamage(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(t.Context(), testConfig(t), testOptions())
	if err != nil {
		t.Fatal(err)
	}
	defer stopBroker(t, b, nil)
	if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "DURABLE_TOPICS"}); err != nil {
		t.Fatal(err)
	}
	for stream, want := range map[string]bool{"DURABLE_TOPICS": false, "KV_" + broker.LeaseBucket: true} {
		if got := broker.WasEndConsumed(b, t.Context(), nodestore.Damage{Stream: stream, UnlessConsumed: 5}); got != want {
			t.Errorf("%s: got %t, want %t", stream, got, want)
		}
	}
}
