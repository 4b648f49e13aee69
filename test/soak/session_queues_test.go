package soak_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// sessionQueueExpiry is how long the queue of a browser session may stay unused before the server deletes it. A
// realistic value is a minute, but the default is shorter to keep the test fast.
var sessionQueueExpiry = flag.Duration("session-expires", 3*time.Second, "when the queue of a session expires")

// TestSessionQueuesExpire simulates 200 browser pages of a Spring application. Each page has its own queue, and the
// application sends to that queue just as the page disconnects. The test checks that the server deletes all these
// queues after their expiry time.
func TestSessionQueuesExpire(t *testing.T) {
	tier.Long(t)
	const sessionCount = 200
	configPath := filepath.Join(t.TempDir(), "natstomp.yaml")
	text := fmt.Sprintf("queues: {settings: [{queue: \"*-user*\", expires: %s}]}\n", *sessionQueueExpiry)
	if err := os.WriteFile(configPath, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	srv := testserver.Start(t, "--config", configPath)
	_, js := natstest.Connect(t, srv.NATSURL)
	applicationConn, err := rig.Open(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer applicationConn.Close()
	if err := applicationConn.Confirm(rig.Send("/queue/orders", "kept"), poll.Timeout); err != nil {
		t.Fatal(err)
	}
	var webClientGroup errorGroup
	var sendMu sync.Mutex
	for i := range sessionCount {
		webClientGroup.start(func() error {
			webClientConn, err := rig.Open(srv.TCPAddr)
			if err != nil {
				return err
			}
			queue := fmt.Sprintf("/queue/errors-user%d", i)
			if err := webClientConn.Confirm(rig.Subscribe("sub-1", queue), poll.Timeout); err != nil {
				return err
			}
			sendMu.Lock()
			err = applicationConn.Send(rig.Send(queue, "too late"))
			sendMu.Unlock()
			return errors.Join(err, webClientConn.Close())
		})
	}
	if err := webClientGroup.wait(); err != nil {
		t.Fatal(err)
	}
	// The receipt confirms that all earlier SENDs are stored.
	if err := applicationConn.Confirm(rig.Send("/queue/orders", "kept"), poll.Timeout); err != nil {
		t.Fatal(err)
	}
	lastDisconnectAt := time.Now()
	// The queues may take up to twice their expiry time to disappear. The poll below waits for up to poll.Timeout, so
	// sleep for the rest of that time.
	time.Sleep(2**sessionQueueExpiry - poll.Timeout)
	poll.Until(t, func() error {
		if queues := listQueueStreams(t, js); len(queues) != 1 || !strings.HasPrefix(queues[0], "Q_orders_") {
			return fmt.Errorf("%d queues are left, such as %v; want only the application's queue", len(queues), queues[:min(1, len(queues))])
		}
		return nil
	})
	t.Logf("all queues were deleted at most %v after the last page had left", time.Since(lastDisconnectAt).Round(time.Millisecond))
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
	start := time.Now()
	c.SendFrameWithReceipt(rig.Send("/queue/orders", "x"))
	t.Logf("one more queue took %v", time.Since(start).Round(time.Millisecond))
	srv.Kill()
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	start = time.Now()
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
	t.Logf("%d more at once took %v", newQueueCount, time.Since(start).Round(time.Millisecond))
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
