package operator

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/monitor"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// maxBacklogAge is how long a sample of the backlog is kept.
	maxBacklogAge = time.Hour
	// minBacklogInterval is a little less than historyInterval, so that every tick of the history takes a sample.
	minBacklogInterval = historyInterval * 9 / 10
	// backlogIntervalPerQueue spaces out the samples if there are many queues. It bounds both the time spent on
	// listing queues and the memory: an hour has room for 180,000 queue lengths of 16 bytes.
	backlogIntervalPerQueue = 20 * time.Millisecond
)

// queueNameSeed is the seed for the hashes of queue names.
var queueNameSeed = maphash.MakeSeed()

// backlogHistory holds the lengths of all queues over the last hour. The zero value is ready to use, and its methods
// are safe for concurrent use.
type backlogHistory struct {
	mu           sync.Mutex
	samples      []backlogSample // guarded by mu; oldest first
	nextSampleAt time.Time       // guarded by mu
}

type backlogSample struct {
	total   admin.TotalBacklogSample
	lengths []queueLength // sorted by nameHash; empty queues are omitted
}

// queueLength identifies its queue by a hash, so that the history does not retain the names that clients chose.
type queueLength struct{ nameHash, messageCount uint64 }

func compareNameHashes(a, b queueLength) int { return cmp.Compare(a.nameHash, b.nameHash) }

// isDue reports whether it is time for the next sample.
func (h *backlogHistory) isDue(now time.Time) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !now.Before(h.nextSampleAt)
}

// isUnused reports whether add has never been called.
func (h *backlogHistory) isUnused() bool { return h.isDue(time.Time{}) }

// add records a listing that was requested at start and arrived at now, if a sample is due. A listing with offline
// streams leaves a gap in the history, because the missing queues would look empty.
func (h *backlogHistory) add(start, now time.Time, listing monitor.Listing, totals *metrics.QueueTotals) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if now.Before(h.nextSampleAt) {
		return
	}
	queueCount := len(listing.Queues) + len(listing.OfflineStreams)
	h.nextSampleAt = start.Add(max(minBacklogInterval, time.Duration(queueCount)*backlogIntervalPerQueue))
	h.samples = slices.DeleteFunc(h.samples, func(s backlogSample) bool { return now.Sub(s.total.At) > maxBacklogAge })
	if len(listing.OfflineStreams) > 0 {
		return
	}
	sample := backlogSample{total: admin.TotalBacklogSample{
		BacklogSample:   admin.BacklogSample{At: now.UTC(), MessageCount: totals.Messages},
		DeadLetterCount: totals.DeadLetterCount,
	}}
	for i := range listing.Queues {
		if q := &listing.Queues[i]; q.MessageCount > 0 {
			sample.lengths = append(sample.lengths, queueLength{maphash.String(queueNameSeed, q.Channel), q.MessageCount})
		}
	}
	slices.SortFunc(sample.lengths, compareNameHashes)
	h.samples = append(h.samples, sample)
}

// totalsAfter returns the totals that were sampled after t, oldest first. The result is not nil.
func (h *backlogHistory) totalsAfter(t time.Time) []admin.TotalBacklogSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	totals := []admin.TotalBacklogSample{}
	for _, s := range h.samples {
		if s.total.At.After(t) {
			totals = append(totals, s.total)
		}
	}
	return totals
}

// ofQueue returns the samples of one queue, oldest first. A queue that did not exist counts as empty.
func (h *backlogHistory) ofQueue(channel string) []admin.BacklogSample {
	key := queueLength{nameHash: maphash.String(queueNameSeed, channel)}
	h.mu.Lock()
	defer h.mu.Unlock()
	samples := make([]admin.BacklogSample, len(h.samples))
	for i, s := range h.samples {
		samples[i].At = s.total.At
		if index, found := slices.BinarySearchFunc(s.lengths, key, compareNameHashes); found {
			samples[i].MessageCount = s.lengths[index].messageCount
		}
	}
	return samples
}
