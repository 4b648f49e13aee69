package operator

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

func TestBacklogHistory(t *testing.T) {
	var h backlogHistory
	start := time.Now()
	add := func(seconds int, listing queue.Listing) {
		at := start.Add(time.Duration(seconds) * time.Second)
		h.add(at, at, queueReport{Listing: listing, usage: &snapshot[usageByNode]{at: at}}, &metrics.QueueTotals{Messages: uint64(seconds)})
	}
	add(0, queue.Listing{Queues: []queue.State{{Channel: "a", MessageCount: 1}, {Channel: "b", MessageCount: 2}}})
	add(1, queue.Listing{Queues: []queue.State{{Channel: "a", MessageCount: 9}}}) // Too early.
	add(10, queue.Listing{OfflineStreams: []string{"a"}})
	add(20, queue.Listing{Queues: []queue.State{{Channel: "a"}, {Channel: "b", MessageCount: 3}}})
	for channel, want := range map[string]string{"a": "0s:1 20s:0 ", "b": "0s:2 20s:3 ", "c": "0s:0 20s:0 "} {
		got := ""
		for _, s := range h.ofQueue(channel) {
			got += fmt.Sprintf("%v:%d ", s.At.Sub(start), s.MessageCount)
		}
		if got != want {
			t.Errorf("queue %s: got %q, want %q", channel, got, want)
		}
	}
	if got := h.totalsAfter(start); len(got) != 1 || got[0].MessageCount != 20 {
		t.Errorf("got the totals %v, want only the second sample", got)
	}
}

func TestBacklogHistoryRates(t *testing.T) {
	var h backlogHistory
	start := time.Now()
	counted := func(stored, removed uint64) map[string]queueUsage {
		return map[string]queueUsage{"q": {Totals: stream.Totals{Stored: stored, Removed: removed}}}
	}
	listing := queue.Listing{Queues: []queue.State{{Channel: "q"}}}
	for i, usage := range []usageByNode{
		{"a": counted(500, 500), "b": nil},
		{"a": counted(540, 500), "b": counted(10, 20)},
		{"a": counted(550, 540)},                         // b does not respond.
		{"a": counted(560, 540), "b": counted(900, 900)}, // b is back.
		{"a": counted(5, 5), "b": counted(970, 900)},     // a has restarted.
	} {
		at := start.Add(time.Duration(i) * 10 * time.Second)
		h.add(at, at, queueReport{Listing: listing, usage: &snapshot[usageByNode]{at, usage}}, &metrics.QueueTotals{})
	}
	got := ""
	for _, s := range h.ofQueue("q") {
		got += fmt.Sprintf("%v/%v ", s.InPerSecond, s.OutPerSecond)
	}
	if want := "0/0 5/2 1/4 1/0 7/0 "; got != want {
		t.Errorf("got the rates %q, want %q", got, want)
	}
}

// TestBacklogHistoryIsBounded offers a listing of many queues every 10 s for two hours.
func TestBacklogHistoryIsBounded(t *testing.T) {
	var h backlogHistory
	var listing queue.Listing
	for i := range 2_000 {
		listing.Queues = append(listing.Queues, queue.State{Channel: fmt.Sprint(i), MessageCount: 1})
	}
	start := time.Now()
	for at := start; at.Sub(start) < 2*time.Hour; at = at.Add(historyInterval) {
		h.add(at, at, queueReport{Listing: listing, usage: &snapshot[usageByNode]{at: at}}, &metrics.QueueTotals{})
	}
	if got := len(h.ofQueue("0")); got != 91 {
		t.Errorf("got %d samples, want one every 40 s for an hour", got)
	}
}
