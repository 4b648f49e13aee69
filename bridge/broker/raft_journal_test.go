package broker

import (
	"testing"
	"time"
)

// TestQueueSyncInterval checks that only a queue without an older block to compact is synced rarely.
func TestQueueSyncInterval(t *testing.T) {
	t.Parallel()
	for blockCount, want := range map[int]time.Duration{1: time.Minute, 2: time.Second} {
		if got := queueSyncInterval(blockCount); got != want {
			t.Errorf("%d blocks: got %v, want %v", blockCount, got, want)
		}
	}
}
