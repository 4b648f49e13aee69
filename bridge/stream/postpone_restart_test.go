package stream

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

func TestRestoredRetryNeedsTheSameMessage(t *testing.T) {
	savedAt := time.Now()
	dueAt := savedAt.Add(time.Hour).UnixNano()
	before, after := savedAt.Add(-time.Second), savedAt.Add(time.Second)
	for name, test := range map[string]struct {
		info message.DeliveryInfo
		want int64
	}{
		"queue":                  {message.DeliveryInfo{Consumer: DurableName, DeliveryCount: 1, StoredAt: before}, dueAt},
		"recreated queue":        {message.DeliveryInfo{Consumer: DurableName, DeliveryCount: 1, StoredAt: after}, 0},
		"subscription":           {message.DeliveryInfo{Consumer: "d", DeliveryCount: 2, StoredAt: before}, dueAt},
		"recreated subscription": {message.DeliveryInfo{Consumer: "d", DeliveryCount: 1, StoredAt: before}, 0},
	} {
		var c Client
		c.RestoreRetries([]broker.Retry{{Consumer: test.info.Consumer, DueAt: dueAt, SavedAt: savedAt.UnixNano()}})
		if got := c.dueTimers.restored.take(&test.info); got != test.want {
			t.Errorf("%s: got the due time %d, want %d", name, got, test.want)
		}
	}
}
