package backlog

import (
	"math"
	"slices"
)

// plan says which messages to drop.
type plan struct {
	subs []subscription // all subscriptions of the stream
	cuts []cut
	// backlogBytesByOwner maps each owner that loses messages to the size of its backlog before the drop.
	backlogBytesByOwner map[string]int64
	// needsNewLedger is true if the ledger no longer describes the stream well enough to rely on the plan.
	needsNewLedger bool
}

// cut is one step of a plan. It selects the oldest messages that match a subject filter, to be dropped from the
// subscriptions of one owner.
type cut struct {
	owner, filter string
	segments      []segment // the messages to drop; not empty
}

func (c *cut) lastSeq() uint64 { return c.segments[len(c.segments)-1].lastSeq }

// holding is the backlog of one owner's subscriptions with the same filter. A message that several of them need is
// counted once, because it is stored once.
type holding struct {
	sizes                          *filterSizes
	floor, deliveredSeq            uint64 // the lowest values among the subscriptions that have a backlog
	unackedCount, undeliveredCount int64  // totals over all the subscriptions
	// bytes holds the size of the backlog in each segment of sizes. allBytes holds the same sizes, summed over all
	// owners.
	bytes, allBytes []int64
	droppedCount    int // the number of segments that the plan drops
}

// addSubscription adds a subscription's backlog to h.
func (h *holding) addSubscription(s *subscription) {
	h.floor = min(h.floor, s.floor)
	if s.undeliveredCount > 0 {
		h.deliveredSeq = min(h.deliveredSeq, max(s.deliveredSeq, s.floor))
	}
	h.unackedCount += s.unackedCount
	h.undeliveredCount += s.undeliveredCount
}

// measure sets h.bytes and returns the sum. JetStream does not tell which of the delivered messages are unacked, or
// which messages have expired. measure assumes that the remaining messages are the newest ones, and that each is as
// large as the largest message. It therefore never underestimates a backlog, whatever the mix of sizes.
func (h *holding) measure() (sum int64) {
	segments, maxSize := h.sizes.segments, int64(0)
	for _, s := range segments {
		if s.lastSeq > h.floor {
			maxSize = max(maxSize, s.maxSize)
		}
	}
	h.bytes = make([]int64, len(segments))
	bytesLeft := (h.undeliveredCount + h.unackedCount) * maxSize
	for i, s := range slices.Backward(segments) {
		if s.lastSeq <= h.floor {
			break
		}
		if s.lastSeq <= h.deliveredSeq {
			bytesLeft = min(bytesLeft, h.unackedCount*maxSize)
		}
		h.bytes[i] = min(s.bytes, bytesLeft)
		h.allBytes[i] += h.bytes[i]
		bytesLeft -= h.bytes[i]
		sum += h.bytes[i]
	}
	return sum
}

// isOverestimated reports whether the ledger has clearly more undelivered messages than JetStream reports. That happens
// when messages expire.
func (h *holding) isOverestimated() bool {
	recordedCount := int64(0)
	for _, s := range h.sizes.segments {
		if s.firstSeq > h.deliveredSeq {
			recordedCount += s.count
		}
	}
	return recordedCount > h.undeliveredCount+h.undeliveredCount/8
}

// oldestSegment returns the index of the oldest segment in which h still has a backlog, or -1.
func (h *holding) oldestSegment() int {
	for i := h.droppedCount; i < len(h.bytes); i++ {
		if h.bytes[i] > 0 {
			return i
		}
	}
	return -1
}

// ownerBacklog is the backlog of all subscriptions of one owner.
type ownerBacklog struct {
	owner    string
	holdings []*holding
	bytes    int64
}

// dropOldestSegment removes the oldest segment from the backlog, which must not be empty. It returns by how much the
// backlog shrinks, and how much of that no other owner needs.
func (b *ownerBacklog) dropOldestSegment() (droppedBytes, freedBytes int64) {
	var h *holding
	var index int
	for _, candidate := range b.holdings {
		if i := candidate.oldestSegment(); i >= 0 && (h == nil || candidate.sizes.segments[i].lastSeq < h.sizes.segments[index].lastSeq) {
			h, index = candidate, i
		}
	}
	droppedBytes, segmentBytes := h.bytes[index], h.sizes.segments[index].bytes
	freedBytes = min(segmentBytes, h.allBytes[index]) - min(segmentBytes, h.allBytes[index]-droppedBytes)
	h.allBytes[index] -= droppedBytes
	h.droppedCount = index + 1
	b.bytes -= droppedBytes
	return droppedBytes, freedBytes
}

// measureBacklogs returns the backlog of each owner. neededBytes is the size of the messages that any owner needs. It
// counts a message once for each filter that it matches.
func measureBacklogs(l *ledger, subs []subscription) (backlogs []*ownerBacklog, neededBytes int64) {
	backlogsByOwner, holdings, allBytes := make(map[string]*ownerBacklog), make(map[[2]string]*holding), make(map[*filterSizes][]int64)
	for i := range subs {
		s := &subs[i]
		if s.unackedCount+s.undeliveredCount == 0 {
			continue
		}
		b := backlogsByOwner[s.owner]
		if b == nil {
			b = &ownerBacklog{owner: s.owner}
			backlogsByOwner[s.owner], backlogs = b, append(backlogs, b)
		}
		for _, filter := range s.filters {
			key, sizes := [2]string{s.owner, filter}, l.sizesByFilter[filter]
			if allBytes[sizes] == nil {
				allBytes[sizes] = make([]int64, len(sizes.segments))
			}
			if holdings[key] == nil {
				holdings[key] = &holding{sizes: sizes, floor: math.MaxUint64, deliveredSeq: math.MaxUint64, allBytes: allBytes[sizes]}
				b.holdings = append(b.holdings, holdings[key])
			}
			holdings[key].addSubscription(s)
		}
	}
	for _, b := range backlogs {
		for _, h := range b.holdings {
			b.bytes += h.measure()
		}
	}
	for sizes, bytes := range allBytes {
		for i, s := range sizes.segments {
			neededBytes += min(s.bytes, bytes[i])
		}
	}
	return backlogs, neededBytes
}

// newPlan selects the messages to drop, so that the stream shrinks from m.bytes to m.target. It always takes the oldest
// messages of the owner whose remaining backlog is the largest.
func newPlan(l *ledger, subs []subscription, m measurement) *plan {
	backlogs, neededBytes := measureBacklogs(l, subs)
	// If the backlogs do not account for the stream's size, some stored messages are either unneeded or missing from
	// the ledger.
	p := &plan{subs: subs, backlogBytesByOwner: make(map[string]int64), needsNewLedger: neededBytes < m.bytes-m.slack()/2}
	// neededBytes is an estimate, so reduce it by the same factor as the stream. The sum of the backlogs is an upper
	// bound, so no message is dropped once that sum fits.
	targetNeededBytes, backlogSum := int64(float64(neededBytes)*float64(m.target)/float64(m.bytes)), int64(0)
	for _, b := range backlogs {
		backlogSum += b.bytes
	}
	for neededBytes > targetNeededBytes && backlogSum > m.target {
		largest := backlogs[0]
		for _, b := range backlogs {
			if b.bytes > largest.bytes {
				largest = b
			}
		}
		p.backlogBytesByOwner[largest.owner] = max(p.backlogBytesByOwner[largest.owner], largest.bytes)
		droppedBytes, freedBytes := largest.dropOldestSegment()
		backlogSum, neededBytes = backlogSum-droppedBytes, neededBytes-freedBytes
	}
	for _, b := range backlogs {
		for _, h := range b.holdings {
			if h.droppedCount > 0 {
				p.cuts = append(p.cuts, cut{b.owner, h.sizes.filter, h.sizes.segments[:h.droppedCount]})
			}
			p.needsNewLedger = p.needsNewLedger || p.backlogBytesByOwner[b.owner] > 0 && h.isOverestimated()
		}
	}
	return p
}
