package stream

import "sync/atomic"

// redeliverySizeMarginBytes is added to a message's size, in bytes, to allow for its redelivery. The size includes the
// reply subject, whose delivery count and sequence numbers can have more digits the next time.
const redeliverySizeMarginBytes = 64

// sizeTracker estimates the size of the largest message that a consumer has recently delivered to this node. That
// message may be requeued, so each pull request must have a byte limit large enough to receive it again.
//
// The estimate decays by 1/1024 with each message, so that one large message does not slow the consumer down forever.
// It stays 0 for an OrderedReader. A sizeTracker is safe for concurrent use.
type sizeTracker struct{ estimatedLargestBytes atomic.Int64 }

// largest returns the estimate in bytes.
func (s *sizeTracker) largest() int { return int(s.estimatedLargestBytes.Load()) }

// record adds the size of a delivered message, in bytes.
func (s *sizeTracker) record(size int) {
	for {
		old := s.estimatedLargestBytes.Load()
		estimate := max(int64(size+redeliverySizeMarginBytes), old-old/1024)
		if estimate == old || s.estimatedLargestBytes.CompareAndSwap(old, estimate) {
			return
		}
	}
}
