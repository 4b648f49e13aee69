package transaction

import (
	"context"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

// Two COMMITs that ack the same message can wait for the same election or partition. Both then pass
// checkNotAlreadyAcked before either has stored its record. With shared NATS, a COMMIT therefore claims each message
// that may have another consumer. A claim is a deduplication ID, so the redo stream stores only one of the two records.

const (
	// claimRetention is how long a claim lasts. By its end, the message is gone or the record is an orphan. The message
	// is also old enough for latestElection.
	claimRetention = time.Minute
	// maxClaims keeps a record and its claims within the 1,000 messages that an atomic batch can have.
	maxClaims = 500
)

// claimSet holds the claims of one COMMIT.
type claimSet struct {
	ids []string
	// released is closed when the COMMIT ends. isStored is set before that if its record was stored.
	released chan struct{}
	isStored bool
}

// exposedAcks returns the deliveries that an election can repeat at once, even while their COMMIT sends its record:
// those of a consumer in memory, and those from a backlog (see latestElection).
func (l *Log) exposedAcks(deliveries []stream.Delivery) (acks []stream.Delivery) {
	if !l.cfg.Broker.IsShared() {
		return nil
	}
	for _, d := range deliveries {
		info, _ := message.ParseAckSubject(d.Reply)
		if time.Since(info.StoredAt) > l.cfg.Broker.AckWait()/2 || l.cfg.Bridge.Streams.HasMemoryConsumer(info.Stream) {
			acks = append(acks, d)
		}
	}
	return acks
}

// claim adds the messages of deliveries to the claims of a client's COMMIT. The caller must call releaseClaims later.
//
// If another COMMIT on this node has claimed one of them, claim waits for its end, and returns ErrAlreadyAcked if it
// has succeeded. It may have stored its record in an attempt without claims, and checkNotAlreadyAcked does not read the
// records that this node applies.
func (l *Log) claim(rec *redoRecord, deliveries []stream.Delivery) error {
	if !rec.isCommit || !l.cfg.Broker.IsShared() || len(deliveries) == 0 {
		return nil
	}
	for rival := l.tryClaim(&rec.claims, deliveries); rival != nil; rival = l.tryClaim(&rec.claims, deliveries) {
		select {
		case <-rival.released:
		case <-time.After(l.cfg.Bridge.Streams.PublishTimeout()): // Two COMMITs may wait for each other.
			return stream.ErrTimeout
		}
		if rival.isStored {
			return ErrAlreadyAcked
		}
	}
	return nil
}

// claimWhileApplying claims the messages of a stored record on this node. They are redelivered if its acks are held up,
// and checkNotAlreadyAcked does not read the records that this node applies.
func (l *Log) claimWhileApplying(rec *redoRecord) {
	if rec.isCommit && l.cfg.Broker.IsShared() && len(rec.Acks) > 0 {
		l.tryClaim(&rec.claims, rec.Acks) // It is too late to wait for a rival.
	}
}

// removeLateInputs waits until the streams have removed the acked messages of an applied record, if its acks were so
// late that the messages may have been redelivered. The record may lack claims, so afterwards only their absence keeps
// a second COMMIT out. A consumer also confirms an ack while its stream has no leader to remove the message.
func (l *Log) removeLateInputs(rec *redoRecord) error {
	if !l.cfg.Broker.IsShared() || len(rec.Acks) == 0 || time.Since(rec.createdAt) < l.cfg.Broker.AckWait()/2 {
		return nil
	}
	client, streams := l.cfg.Bridge.Streams, new(streamCache)
	return stream.TryInParallel(client.Lifetime(), maxParallelReads(rec.Acks), rec.Acks, func(_ context.Context, d stream.Delivery) error {
		return client.Retry(func(ctx context.Context) error { return l.removeAckedMessage(ctx, streams, d, rec.createdAt) })
	})
}

// tryClaim adds the messages to own, until it finds one that another set has. It returns that set, or nil.
func (l *Log) tryClaim(own *claimSet, deliveries []stream.Delivery) (rival *claimSet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if own.released == nil {
		own.released = make(chan struct{})
	}
	for _, d := range deliveries {
		info, isFromConsumer := message.ParseAckSubject(d.Reply)
		id := "ack-" + stream.NameHash(fmt.Sprint(newAckedMessageKey(info)))
		switch set := l.claimSets[id]; {
		case set != nil && set != own:
			return set
		case set == nil && isFromConsumer && len(own.ids) < maxClaims:
			l.claimSets[id], own.ids = own, append(own.ids, id)
		}
	}
	return nil
}

// releaseClaims forgets the claims on this node. Those in the redo stream expire by themselves.
func (l *Log) releaseClaims(own *claimSet) {
	if own.released == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, id := range own.ids {
		delete(l.claimSets, id)
	}
	close(own.released)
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
