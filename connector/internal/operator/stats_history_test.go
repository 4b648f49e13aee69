package operator

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

func TestMessageRatesCoverTheLastInterval(t *testing.T) {
	startedAt := time.Now()
	var h statsHistory
	check := func(wantIn, wantOut float64) {
		t.Helper()
		if in, out := h.messageRates(startedAt); in != wantIn || out != wantOut {
			t.Errorf("after %d samples: got %v in and %v out, want %v and %v", len(h.samples), in, out, wantIn, wantOut)
		}
	}
	check(0, 0)
	h.add(adminapi.MetricsSample{At: startedAt.Add(10 * time.Second), MessagesIn: 50, MessagesOut: 20})
	check(5, 2)
	h.add(adminapi.MetricsSample{At: startedAt.Add(20 * time.Second), MessagesIn: 60, MessagesOut: 320})
	check(1, 30)
}
