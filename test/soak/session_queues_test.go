package soak_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestSessionQueuesExpire simulates the browser pages of a Spring application. Each page has its own queue, and the
// application sends to that queue just as the page disconnects. The test checks that the server deletes all these
// queues after their expiry time.
func TestSessionQueuesExpire(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		sessionCount := tier.Pick(20, 200)
		const expiry, checkInterval = 10 * time.Second, time.Second
		srv := testserver.Start(t, "--config", rig.WriteFile(t, "natstomp.yaml", fmt.Sprintf(`queues: {settings: [{queue: "*-user*", expires: %s}]}`, expiry)))
		_, js := natstest.Connect(t, srv.NATSURL)
		application, start := rig.Connect(t, srv.TCPAddr), time.Now()
		for i := range sessionCount {
			page, queue := rig.Connect(t, srv.TCPAddr), fmt.Sprint("/queue/errors-user", i)
			page.Subscribe("sub-1", queue)
			application.Publish(queue, "too late")
			_ = page.Close()
		}
		application.PublishWithReceipt("/queue/orders", "kept") // The receipt confirms that all earlier SENDs are stored.
		lastUse := time.Now()
		time.Sleep(time.Until(start.Add(expiry - time.Millisecond)))
		if got := len(listQueueStreams(t, js)); got != sessionCount+1 {
			t.Errorf("%d queues are left before the expiry, want all", got)
		}
		time.Sleep(time.Until(lastUse.Add(expiry + checkInterval)))
		bubble.Settle()
		if queues := listQueueStreams(t, js); !slices.Equal(queues, []string{rig.QueueStream("orders")}) {
			t.Errorf("%d queues are left, want only the application's queue", len(queues))
		}
	})
}

func listQueueStreams(t *testing.T, js jetstream.JetStream) (queues []string) {
	t.Helper()
	names := js.StreamNames(t.Context(), jetstream.WithStreamListSubject("stomp.queue.>"))
	for name := range names.Name() {
		queues = append(queues, name)
	}
	if err := names.Err(); err != nil {
		t.Fatal(err)
	}
	return queues
}

// TestOldQueuesMakeRoom creates unused queues until the server reaches limits.queues. Clients must still be able to
// create new queues, also after a restart, because the server deletes unused queues to make room. The server must never
// delete a queue that contains messages.
func TestOldQueuesMakeRoom(t *testing.T) {
	tier.Long(t)
	const maxQueues, nonEmptyQueueCount, newQueueCount = 1_000, 10, 50
	srv := testserver.Start(t) // The default of limits.queues is 1,000.
	c := rig.Connect(t, srv.TCPAddr)
	for i := range maxQueues {
		queue := fmt.Sprintf("/queue/session-%d", i)
		if i%(maxQueues/nonEmptyQueueCount) == 0 {
			c.SendFrameWithReceipt(rig.Send(queue, "kept"))
			continue
		}
		c.SendFrameWithReceipt(rig.Subscribe("s", queue))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	}
	c.SendFrameWithReceipt(rig.Send("/queue/orders", "x"))
	srv.Kill()
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	var queueCreators errorGroup
	for i := range newQueueCount {
		queueCreators.start(func() error {
			c, err := rig.Open(srv.TCPAddr)
			if err != nil {
				return err
			}
			err = c.Confirm(rig.Send(fmt.Sprintf("/queue/new-%d", i), "x"), poll.Timeout)
			return errors.Join(err, c.Close())
		})
	}
	if err := queueCreators.wait(); err != nil {
		t.Fatal(err)
	}
	_, js := natstest.Connect(t, srv.NATSURL)
	if n := len(listQueueStreams(t, js)); n > maxQueues {
		t.Errorf("there are %d queues, want %d at most", n, maxQueues)
	}
	for i := 0; i < maxQueues; i += maxQueues / nonEmptyQueueCount {
		s, err := js.Stream(t.Context(), rig.QueueStream(fmt.Sprintf("session-%d", i)))
		if err != nil || s.CachedInfo().State.Msgs != 1 {
			t.Errorf("queue %d, which holds a message: %v", i, err)
		}
	}
}
