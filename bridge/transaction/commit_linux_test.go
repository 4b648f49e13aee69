package transaction_test

import (
	"errors"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestCommitDoesNotWaitForSyncOfParts blocks the disk sync of a queue. A commit must succeed, and its message must be
// in the queue, but it must not be delivered.
func TestCommitDoesNotWaitForSyncOfParts(t *testing.T) {
	t.Parallel()
	commitWithBlockedSync(t, "")
}

// TestCommitWithDedupIDWaitsForSyncOfParts covers the messages that recovery cannot store again after a gap.
func TestCommitWithDedupIDWaitsForSyncOfParts(t *testing.T) {
	t.Parallel()
	commitWithBlockedSync(t, "id")
}

func commitWithBlockedSync(t *testing.T, dedupID string) {
	t.Helper()
	b, storeDir := brokertest.StartForSyncFault(t)
	node := bridgetest.StartBridge(t, b.WildcardConn.Conn, b, nil)
	consumer := bridgetest.NewConsumer(10)
	defer node.Subscribe("/queue/out", consumer).Stop(consumer.TakeUnacked)

	// Opening a named pipe for reading blocks until it is opened for writing.
	pipe := brokertest.UnusedBlockFile(storeDir, queue.StreamName("out"))
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	unblock := sync.OnceFunc(func() {
		f, err := os.OpenFile(pipe, os.O_RDWR, 0)
		if err = errors.Join(err, os.Remove(pipe)); err != nil {
			t.Error(err)
		}
		t.Cleanup(func() { _ = f.Close() })
	})
	defer unblock()

	log, result := node.NewRedoLog(&bridgetest.LogBuffer{}), make(chan error, 1)
	go func() {
		sends := node.NewSingleSend("/queue/out")
		sends[0].Options.DedupID = dedupID
		result <- bridgetest.CommitWithRecord(log, transaction.Transaction{Sends: sends})
	}()
	expectCommit := func() {
		var err error
		select {
		case err = <-result:
		case <-time.After(poll.Timeout / 2): // After poll.Timeout, a commit that waits for the sync gives up and succeeds.
			err = stream.ErrTimeout
		}
		if length := node.QueueLength("out"); err != nil || length != 1 {
			t.Fatalf("the queue has %d messages after the commit, error %v", length, err)
		}
	}
	if dedupID == "" {
		expectCommit()
	}
	poll.True(t, "the subscription has pulled the message", func() bool {
		c, err := node.JS.Consumer(t.Context(), queue.StreamName("out"), stream.DurableName)
		return err == nil && c.CachedInfo().NumAckPending == 1
	})
	if len(consumer.ReceivedFrames) > 0 {
		t.Error("the message was delivered before it was synced")
	}
	if len(result) > 0 {
		t.Fatal("the commit ended before its message was synced")
	}
	if unblock(); dedupID != "" {
		expectCommit()
	}
	consumer.ExpectBodies(t, "out")
}
