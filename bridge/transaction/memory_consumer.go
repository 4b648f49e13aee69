package transaction

import (
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// A consumer in memory can forget its deliveries and acks (see stream.Client.HasMemoryConsumer). It then delivers a
// message again at the very moment when the COMMIT of its first client resumes, which checkNotAlreadyAcked cannot see.
// A COMMIT therefore claims all such messages (see claim.go).

// memoryAcks returns the deliveries that come from a consumer in memory.
func (l *Log) memoryAcks(deliveries []stream.Delivery) (acks []stream.Delivery) {
	for _, d := range deliveries {
		if info, _ := message.ParseAckSubject(d.Reply); l.cfg.Bridge.Streams.HasMemoryConsumer(info.Stream) {
			acks = append(acks, d)
		}
	}
	return acks
}

// confirmAcks returns the cleanups whose acks cannot be forgotten any more, and leaves the other records to recovery. A
// consumer confirms an ack before its stream removes the message, so the message may have survived an election.
func (l *Log) confirmAcks(cleanups []pendingCleanup) []pendingCleanup {
	ctx, cancel := l.cfg.Bridge.Streams.WithTimeout(recoveryDelay)
	defer cancel()
	electedAt, streams := make(map[string]time.Time), new(streamCache)
	return slices.DeleteFunc(cleanups, func(c pendingCleanup) bool {
		doubtful := slices.DeleteFunc(c.acks, func(d stream.Delivery) bool {
			info, _ := message.ParseAckSubject(d.Reply)
			if _, ok := electedAt[info.Stream]; !ok {
				since, now, _ := l.cfg.Bridge.Streams.LeaderSince(ctx, info.Stream) // An error counts as an election now.
				electedAt[info.Stream] = time.Now().Add(since.Sub(now))
			}
			return electedAt[info.Stream].Before(c.recordCreatedAt)
		})
		if l.removeAckedMessages(ctx, streams, doubtful, c.recordCreatedAt) == nil {
			return false
		}
		l.unmarkRecordsInProgress(c.recordIDs...)
		return true
	})
}
