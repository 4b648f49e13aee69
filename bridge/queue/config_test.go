package queue_test

import (
	"errors"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

func TestQueueDoesNotTakeOverAForeignStream(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	_, err := node.JS.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: queue.StreamName("mine"), Subjects: []string{"theirs"}, Retention: jetstream.WorkQueuePolicy,
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Send("/queue/mine", "x"); !errors.Is(err, queue.ErrStreamNameTaken) {
		t.Errorf("got %v, want %v", err, queue.ErrStreamNameTaken)
	}
	stream, err := node.JS.Stream(t.Context(), queue.StreamName("mine"))
	if err != nil {
		t.Fatal(err)
	}
	if got := stream.CachedInfo().State; got.Consumers != 0 || got.Msgs != 0 {
		t.Errorf("the foreign stream has %d consumers and %d messages, want none", got.Consumers, got.Msgs)
	}
}
