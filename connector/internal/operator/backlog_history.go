package operator

import (
	"cmp"
	"hash/maphash"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/metrics"
)

const (
	// maxBacklogAge is how long a sample of the backlog is kept.
	maxBacklogAge = time.Hour
	// minBacklogInterval is a little less than historyInterval, so that every tick of the history takes a sample.
	minBacklogInterval = historyInterval * 9 / 10
	// backlogIntervalPerQueue spaces out the samples if there are many queues. It bounds both the time spent on
	// listing queues and the memory: an hour has room for 180,000 queue samples of 24 bytes.
	backlogIntervalPerQueue = 20 * time.Millisecond
)

// queueNameSeed is the seed for the hashes of queue names.
var queueNameSeed = maphash.MakeSeed()

// backlogHistory holds the lengths and rates of all queues over the last hour. The zero value is ready to use, and its
// methods are safe for concurrent use.
type backlogHistory struct {
	mu           sync.Mutex
	samples      []backlogSample        // guarded by mu; oldest first
	nextSampleAt time.Time              // guarded by mu
	lastUsage    *snapshot[usageByNode] // guarded by mu; as of the last sample
}

type backlogSample struct {
	total  adminapi.TotalBacklogSample
	queues []queueSample // sorted by nameHash; queues that are empty and idle are omitted
}

// queueSample identifies its queue by a hash, so that the history does not retain the names that clients chose.
type queueSample struct {
	nameHash, messageCount    uint64
	inPerSecond, outPerSecond float32 // since the previous sample
}

func compareNameHashes(a, b queueSample) int { return cmp.Compare(a.nameHash, b.nameHash) }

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
func (h *backlogHistory) add(start, now time.Time, listing queueReport, totals *metrics.QueueTotals) {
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
	sample := backlogSample{total: adminapi.TotalBacklogSample{
		BacklogSample:   adminapi.BacklogSample{At: now.UTC(), MessageCount: totals.Messages},
		DeadLetterCount: totals.DeadLetterCount,
	}}
	for i := range listing.Queues {
		q := &listing.Queues[i]
		s := queueSample{nameHash: maphash.String(queueNameSeed, q.Channel), messageCount: q.MessageCount}
		if len(h.samples) > 0 {
			in, out := queueRates(q.Channel, h.lastUsage, listing.usage)
			s.inPerSecond, s.outPerSecond = float32(in), float32(out)
		}
		if s != (queueSample{nameHash: s.nameHash}) {
			sample.queues = append(sample.queues, s)
		}
	}
	slices.SortFunc(sample.queues, compareNameHashes)
	h.samples, h.lastUsage = append(h.samples, sample), listing.usage
}

// totalsAfter returns the totals that were sampled after t, oldest first. The result is not nil.
func (h *backlogHistory) totalsAfter(t time.Time) []adminapi.TotalBacklogSample {
	h.mu.Lock()
	defer h.mu.Unlock()
	totals := []adminapi.TotalBacklogSample{}
	for _, s := range h.samples {
		if s.total.At.After(t) {
			totals = append(totals, s.total)
		}
	}
	return totals
}

// ofQueue returns the samples of one queue, oldest first. A queue that did not exist counts as empty.
func (h *backlogHistory) ofQueue(channel string) []adminapi.QueueSample {
	key := queueSample{nameHash: maphash.String(queueNameSeed, channel)}
	h.mu.Lock()
	defer h.mu.Unlock()
	samples := make([]adminapi.QueueSample, len(h.samples))
	for i, s := range h.samples {
		samples[i].At = s.total.At
		if index, found := slices.BinarySearchFunc(s.queues, key, compareNameHashes); found {
			q := s.queues[index]
			samples[i].MessageCount, samples[i].InPerSecond, samples[i].OutPerSecond = q.messageCount, q.inPerSecond, q.outPerSecond
		}
	}
	return samples
}

// currentSample returns the state of a queue as the last sample of its history.
func currentSample(q *adminapi.Queue) adminapi.QueueSample {
	return adminapi.QueueSample{
		BacklogSample: adminapi.BacklogSample{At: time.Now().UTC(), MessageCount: q.MessageCount},
		InPerSecond:   float32(q.InPerSecond), OutPerSecond: float32(q.OutPerSecond),
	}
}
