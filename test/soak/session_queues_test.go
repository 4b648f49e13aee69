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

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// sessionExpires is expires of the queues of sessions. The promise is about a minute, which a test need not wait for each time.
var sessionExpires = flag.Duration("session-expires", 3*time.Second, "when the queue of a session expires")

// TestSessionQueuesLeaveNothing has 200 pages of a Spring application come and go. Each has a queue of its own, to which the
// application sends at the moment when the page leaves: nothing is left after twice the time that a queue may be unused.
func TestSessionQueuesLeaveNothing(t *testing.T) {
	const sessions = 200
	config := filepath.Join(t.TempDir(), "natstomp.yaml")
	text := fmt.Sprintf("queues: {settings: [{queue: \"*-user*\", expires: %s}]}\n", *sessionExpires)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	srv := testserver.Start(t, "--config", config)
	_, js := natstest.Connect(t, srv.NATSURL)
	application, err := rig.Open(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer application.Close()
	if err := application.Confirm(rig.Send("/queue/orders", "kept"), poll.Timeout); err != nil {
		t.Fatal(err)
	}
	var pages crew
	var sending sync.Mutex
	for i := range sessions {
		pages.launch(func() error {
			page, err := rig.Open(srv.TCPAddr)
			if err != nil {
				return err
			}
			queue := fmt.Sprintf("/queue/errors-user%d", i)
			if err := page.Confirm(rig.Subscribe("sub-1", queue), poll.Timeout); err != nil {
				return err
			}
			sending.Lock()
			err = application.Send(rig.Send(queue, "too late"))
			sending.Unlock()
			return errors.Join(err, page.Close())
		})
	}
	if err := pages.wait(); err != nil {
		t.Fatal(err)
	}
	if err := application.Confirm(rig.Send("/queue/orders", "kept"), poll.Timeout); err != nil { // All before it is stored.
		t.Fatal(err)
	}
	left := time.Now()
	for deadline := left.Add(max(2**sessionExpires, poll.Timeout)); ; time.Sleep(100 * time.Millisecond) {
		queues := queueStreams(t, js)
		if len(queues) == 1 && strings.HasPrefix(queues[0], "Q_orders_") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("%d queues are left, such as %s; want that of the application", len(queues), queues[0])
		}
	}
	t.Logf("all were deleted %v after the last page had left", time.Since(left).Round(time.Millisecond))
}

func queueStreams(t *testing.T, js jetstream.JetStream) (queues []string) {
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

// TestOldQueuesMakeRoom: as many empty queues of old sessions as there may be keep nobody from making another, nor do they after a
// restart. The queues that hold something stay.
func TestOldQueuesMakeRoom(t *testing.T) {
	const limit, full, fresh = 1_000, 10, 50
	srv := testserver.Start(t) // limits.queues is 1,000.
	c := rig.Connect(t, srv.TCPAddr)
	for i := range limit {
		queue := fmt.Sprintf("/queue/session-%d", i)
		if i%(limit/full) == 0 {
			c.SendFrameWithReceipt(rig.Send(queue, "kept"))
			continue
		}
		c.SendFrameWithReceipt(rig.Subscribe("s", queue))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	}
	began := time.Now()
	c.SendFrameWithReceipt(rig.Send("/queue/orders", "x"))
	t.Logf("one more queue took %v", time.Since(began).Round(time.Millisecond))
	srv.Kill()
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	began = time.Now()
	var makers crew
	for i := range fresh {
		makers.launch(func() error {
			c, err := rig.Open(srv.TCPAddr)
			if err != nil {
				return err
			}
			err = c.Confirm(rig.Send(fmt.Sprintf("/queue/new-%d", i), "x"), poll.Timeout)
			return errors.Join(err, c.Close())
		})
	}
	if err := makers.wait(); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d more at once took %v", fresh, time.Since(began).Round(time.Millisecond))
	_, js := natstest.Connect(t, srv.NATSURL)
	if n := len(queueStreams(t, js)); n > limit {
		t.Errorf("there are %d queues, want %d at most", n, limit)
	}
	for i := 0; i < limit; i += limit / full {
		s, err := js.Stream(t.Context(), rig.QueueStream(fmt.Sprintf("session-%d", i)))
		if err != nil || s.CachedInfo().State.Msgs != 1 {
			t.Errorf("queue %d, which holds a message: %v", i, err)
		}
	}
}
