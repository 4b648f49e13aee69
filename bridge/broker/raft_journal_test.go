package broker

import (
	"testing"
	"time"
)

func TestQueueSyncInterval(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		blockCount int
		oldestAt   time.Time
		want       time.Duration
	}{
		"empty":           {1, time.Time{}, time.Minute},
		"passing message": {1, time.Now().Add(time.Hour), time.Minute},
		"waiting message": {1, time.Now().Add(-3 * time.Second), 3 * time.Second},
		"several blocks":  {2, time.Now(), time.Second},
	} {
		if got := queueSyncInterval(tt.blockCount, tt.oldestAt); got != tt.want {
			t.Errorf("%s: got %v, want %v", name, got, tt.want)
		}
	}
}
