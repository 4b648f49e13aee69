package transaction

import (
	"fmt"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// A consumer in memory can forget its deliveries and acks (see stream.Client.HasMemoryConsumer). It then delivers a
// message again at the very moment when the COMMIT of its first client resumes, which checkNotAlreadyAcked cannot see.

const (
	// claimRetention is how long a claim lasts. By its end, the message is gone or the record is an orphan. The message
	// is also old enough for latestElection.
	claimRetention = time.Minute
	// maxClaims keeps a record and its claims within the 1,000 messages that an atomic batch can have.
	maxClaims = 500
)

// memoryAcks returns the deliveries that come from a consumer in memory.
func (l *Log) memoryAcks(deliveries []stream.Delivery) (acks []stream.Delivery) {
	for _, d := range deliveries {
		if info, _ := message.ParseAckSubject(d.Reply); l.cfg.Bridge.Streams.HasMemoryConsumer(info.Stream) {
			acks = append(acks, d)
		}
	}
	return acks
}

// claimsOf returns a deduplication ID for each message that comes from a consumer in memory. The redo stream thus
// stores only one of two records that ack the same message.
func (l *Log) claimsOf(deliveries []stream.Delivery) (claims []string) {
	for _, d := range l.memoryAcks(deliveries) {
		info, _ := message.ParseAckSubject(d.Reply)
		claims = append(claims, "ack-"+stream.NameHash(fmt.Sprint(newAckedMessageKey(info))))
	}
	slices.Sort(claims)
	claims = slices.Compact(claims) // A client can hold two deliveries of a message.
	return claims[:min(len(claims), maxClaims)]
}

// explainDuplicate finds out whether one of its ids or one of its claims has kept a record from being stored.
func (l *Log) explainDuplicate(rec *redoRecord, ids []string) error {
	for _, id := range ids {
		switch isTaken, err := l.WasCommitted(id); {
		case err != nil:
			return err
		case isTaken && id == rec.id:
			return nil // An earlier attempt has stored it, and another node has deleted it since.
		case isTaken:
			return stream.ErrDuplicate
		}
	}
	return ErrAlreadyAcked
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
		if l.removeAckedMessages(ctx, streams, &redoRecord{Transaction: Transaction{Acks: doubtful}}) == nil {
			return false
		}
		l.unmarkRecordsInProgress(c.recordIDs...)
		return true
	})
}
