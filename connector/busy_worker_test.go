package connector_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestBusyWorkerStaysConnected has a worker read one message a minute, with and without acks.
func TestBusyWorkerStaysConnected(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"auto", "client-individual"} {
		t.Run(mode, bubble.Wrap(func(t *testing.T) {
			srv := startNode(t, nil)
			const messageCount = 5
			producer, worker := srv.dial(), srv.dialUnbuffered()
			producer.sendConfirmed("/queue/jobs", numberedBodies(messageCount, 200<<10)...)
			worker.subscribe("/queue/jobs", mode)
			for n := range messageCount {
				time.Sleep(time.Minute)
				worker.expectSequence(n, n)
			}
			worker.ExpectIdle()
		}))
	}
}

// TestQueueBacklogLeavesRoomForTopics fills a worker's outgoing buffer from a queue. A topic message must still fit.
func TestQueueBacklogLeavesRoomForTopics(t *testing.T) {
	t.Parallel()
	const limit = 256 << 10
	srv := startNode(t, func(cfg *connector.Config) { cfg.Limits.Body, cfg.Limits.PendingBytes = limit, limit })
	producer, worker, observer := srv.dial(), srv.dialUnbuffered(), srv.dial()
	worker.subscribeWithID("news", "/topic/news", "auto")
	worker.subscribe("/queue/jobs", "client")
	observer.subscribe("/topic/news", "auto")
	producer.sendConfirmed("/queue/jobs", numberedBodies(1, limit-100)...)
	poll.True(t, "the job is in the buffer", func() bool {
		count, _ := srv.MaxUnacked()
		return count == 1
	})
	producer.send("/topic/news", []byte("news"))
	observer.ExpectMessage("news")
	worker.expectSequence(0, 0)
	worker.ExpectMessage("news")
}

// TestPrefetchBacklogLeavesRoomForOtherTopics fills the outgoing buffer with topic messages that wait for acks. The
// messages of another subscription must not be dropped.
func TestPrefetchBacklogLeavesRoomForOtherTopics(t *testing.T) {
	t.Parallel()
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Limits.Body, cfg.Limits.PendingBytes, cfg.Limits.SlowConsumer = 64<<10, 256<<10, "drop"
	})
	producer, worker := srv.dial(), srv.dial()
	worker.subscribeWithID("jobs", "/topic/jobs", "client", "prefetch-count", "1")
	worker.subscribeWithID("replies", "/topic/replies", "auto")
	producer.subscribe("/topic/jobs", "auto")
	for _, body := range numberedBodies(40, 10<<10) {
		producer.send("/topic/jobs", body)
		producer.ExpectFrame("MESSAGE")
	}
	worker.expectSequence(0, 0)
	producer.send("/topic/replies", make([]byte, 60<<10))
	if got := worker.ExpectFrame("MESSAGE").Get("subscription"); got != "replies" {
		t.Errorf("got a message of subscription %q", got)
	}
}

// TestUnreadReceiptsAreBounded checks that a client cannot fill the server's memory with unread RECEIPTs.
func TestUnreadReceiptsAreBounded(t *testing.T) {
	t.Parallel()
	configure := func(cfg *connector.Config) { cfg.Limits.Body, cfg.Limits.PendingBytes = 1<<10, 64<<10 }
	runInBubble(t, configure, func(t *testing.T, srv *node) {
		c := srv.dialUnbuffered()
		receipt := strings.Repeat("r", 1_000)
		frames := fmt.Sprintf("BEGIN\ntransaction:t\nreceipt:%s\n\n\x00ABORT\ntransaction:t\n\n\x00", receipt)
		_ = c.Write([]byte(strings.Repeat(frames, 1_000))) // This fails when the server closes the connection.
		time.Sleep(time.Minute)
		synctest.Wait()
		if log := srv.Log.String(); srv.SessionCount() != 0 || !strings.Contains(log, "limits.pending_bytes") {
			t.Errorf("got %d sessions and the log\n%s", srv.SessionCount(), log)
		}
	})
}
