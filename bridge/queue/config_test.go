package queue_test

import (
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// collidingChannels are two channels whose stream names are equal, because their 32-bit hashes collide.
var collidingChannels = [2]string{strings.Repeat("v", 60) + "21701", strings.Repeat("v", 60) + "141902"}

func TestCollidingQueuesCreatedAtOnce(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	var errs [2]error
	var wg sync.WaitGroup
	for i, channel := range collidingChannels {
		wg.Go(func() { errs[i] = node.Queues.Ensure(node.Route("/queue/"+channel, router.Subscribe), "") })
	}
	wg.Wait()
	if (errs[0] == nil) == (errs[1] == nil) {
		t.Errorf("got the errors %v, want exactly one queue to get the stream", errs)
	}
}

func TestQueueWithCollidingStreamNameIsRejected(t *testing.T) {
	t.Parallel()
	if a, b := queue.StreamName(collidingChannels[0]), queue.StreamName(collidingChannels[1]); a != b {
		t.Fatalf("test setup: the stream names %s and %s do not collide", a, b)
	}
	node := bridgetest.NewNode(t, nil)
	existingQueue, collidingQueue := "/queue/"+collidingChannels[0], "/queue/"+collidingChannels[1]
	consumer := bridgetest.NewConsumer(8)
	sub := node.Subscribe(existingQueue, consumer)
	defer func() { consumer.Close(); sub.Stop(consumer.TakeUnacked) }()
	if err := node.Send(existingQueue, "one"); err != nil {
		t.Fatal(err)
	}
	if _, got := consumer.NextMessage(t); got != "one" {
		t.Fatalf("got %q, want one", got)
	}
	for range 2 { // Try twice, to check that the first failure did not register the queue as usable.
		if err := node.Queues.Ensure(node.Route(collidingQueue, router.Subscribe), ""); !errors.Is(err, queue.ErrStreamNameTaken) {
			t.Errorf("EnsureQueue: got %v, want %v", err, queue.ErrStreamNameTaken)
		}
		if err := node.Send(collidingQueue, "stray"); !errors.Is(err, queue.ErrStreamNameTaken) {
			t.Errorf("SendQueue: got %v, want %v", err, queue.ErrStreamNameTaken)
		}
	}
	if err := node.Queues.Delete(node.Route(collidingQueue, router.Subscribe)); err != nil {
		t.Errorf("Delete: got %v, want nil, because the queue does not exist", err)
	}
	if err := node.Send(existingQueue, "two"); err != nil {
		t.Fatal(err)
	}
	if _, got := consumer.NextMessage(t); got != "two" {
		t.Errorf("the existing queue: got %q, want two", got)
	}
}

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
