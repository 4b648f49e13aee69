package dispatch

import (
	"context"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
)

// Unwanted messages are set aside when the window is full. The dispatcher remembers them in batches, and requeues one
// batch at a time. Normally it does that slowly. If a new filter has an idle consumer, it recalls them as fast as that
// consumer takes them. JetStream's timer is only the fallback, in case the dispatcher is lost.

const (
	maxSetAsideBatch = 1_000
	// Messages are set aside for minSetAsideTime. One message returns every setAsideSpacing. This limits the load
	// however many there are, and leaves time for new messages.
	minSetAsideTime, setAsideSpacing = 5 * time.Second, time.Millisecond
	// The fallback comes setAsideFallbackDelay after the planned return. It is put off if the batch still waits when
	// half of that time is left. With less than a quarter left, a nack could take a message away from a client.
	setAsideFallbackDelay = 10 * time.Second
	// The messages that a node sets aside for one user return at setAsideBytesPerSecond, over all queues. Each counts
	// as at least minSetAsideBytes.
	setAsideBytesPerSecond, minSetAsideBytes = 32 << 20, 8 << 10
	// Each message that a filter takes pays for the recall of recallsPerMatch messages of its size. Further recalls
	// count toward the user's rate, and may use up to maxRecallDebt of it in advance. A filter can save as much.
	recallsPerMatch, maxRecallDebt = 16, time.Minute
	// maxReturnedAtOnce is how many messages return when a dispatcher has to stop. They come before all new messages,
	// so more would hold up the consumers.
	maxReturnedAtOnce = 50_000
)

// setAsideState is the part of a dispatcher that tracks the messages that it has set aside.
type setAsideState struct {
	setAsideBatches []*setAsideBatch // oldest first
	setAsideCount   int
	nextReturnAt    time.Time
	isRecalling     bool      // JetStream has not confirmed the latest recall
	recalledAt      time.Time // when it did
}

type setAsideBatch struct {
	messages              []setAsideMessage // in stream order
	cost                  time.Duration     // see returnCost
	user                  string            // is charged unless the batch is recalled
	lastFilterID          uint64            // filters up to this ID match none of the messages
	createdAt, fallbackAt time.Time
}

type setAsideMessage struct {
	sequence, unseenCount uint64
	storedAtNanos         int64
}

// returnCost returns the time that a message takes at setAsideBytesPerSecond.
func returnCost(e *entry) time.Duration {
	return time.Duration(max(e.size, minSetAsideBytes)) * time.Second / setAsideBytesPerSecond
}

// addRecallCredit is called when a consumer of f takes e.
func (f *filter) addRecallCredit(e *entry) {
	f.recallCredit = min(f.recallCredit+recallsPerMatch*returnCost(e), maxRecallDebt)
}

// chargeUser adds cost to a user's debt, which shrinks as time passes. It returns the new debt.
func (n *Node) chargeUser(user string, cost time.Duration, now time.Time) time.Duration {
	n.mu.Lock()
	defer n.mu.Unlock()
	debt := max(n.debtEnds[user].Sub(now), 0) + cost
	n.debtEnds[user] = now.Add(debt)
	return debt
}

// setAside removes unwanted entries from the window, on behalf of an idle consumer.
func (d *dispatcher) setAside(entries []*entry) {
	user := ""
	for _, f := range d.filters {
		if len(f.idle) > 0 {
			user = f.idle[0].user
		}
	}
	d.node.setAsideCount.Add(uint64(len(entries)))
	for chunk := range slices.Chunk(entries, maxSetAsideBatch) {
		b := &setAsideBatch{messages: make([]setAsideMessage, len(chunk)), user: user, lastFilterID: d.counter, createdAt: d.now}
		for i, e := range chunk {
			info, _ := message.ParseAckSubject(e.content.Load().Reply)
			b.messages[i] = setAsideMessage{e.sequence, e.unseenCount, info.StoredAt.UnixNano()}
			b.cost += returnCost(e)
			d.evict(e, true)
		}
		d.nackBatch(b, minSetAsideTime+time.Duration(d.setAsideCount)*setAsideSpacing+setAsideFallbackDelay)
		d.setAsideBatches, d.setAsideCount = append(d.setAsideBatches, b), d.setAsideCount+len(chunk)
	}
}

// nackBatch makes JetStream redeliver the messages of b after delay, which may be 0.
func (d *dispatcher) nackBatch(b *setAsideBatch, delay time.Duration) {
	if delay > 0 {
		b.fallbackAt = d.now.Add(delay)
	}
	info := message.DeliveryInfo{Stream: d.info.Stream, Consumer: d.info.Name, DeliveryCount: 1, ConsumerSequence: d.lastConsumerSeq}
	for _, m := range b.messages {
		if r := d.records[m.sequence]; d.waiting[m.sequence] != nil || r != nil && r.holder != nil {
			continue // The message has returned early, because a nack was lost.
		} else if r != nil {
			r.missingSince, r.fallbackAt = d.now, b.fallbackAt
		}
		info.Sequence, info.StoredAt = m.sequence, time.Unix(0, m.storedAtNanos)
		if delay > 0 {
			d.node.cfg.Nack(message.AckSubject(info), delay)
		} else {
			d.requeue(message.AckSubject(info), m.unseenCount)
		}
	}
}

func (b *setAsideBatch) isNearFallback() bool {
	return time.Until(b.fallbackAt) < setAsideFallbackDelay/4
}

// returnBatch requeues and forgets b.
func (d *dispatcher) returnBatch(b *setAsideBatch) {
	if !b.isNearFallback() {
		d.nackBatch(b, 0)
	}
	d.forgetBatches(func(other *setAsideBatch) bool { return other == b })
}

func (d *dispatcher) forgetBatches(isGone func(*setAsideBatch) bool) {
	d.setAsideBatches, d.setAsideCount = slices.DeleteFunc(d.setAsideBatches, isGone), 0
	for _, b := range d.setAsideBatches {
		d.setAsideCount += len(b.messages)
	}
}

// maintainSetAside is called at each tick. It returns the batches whose turn has come.
func (d *dispatcher) maintainSetAside() {
	d.forgetBatches((*setAsideBatch).isNearFallback)
	for len(d.setAsideBatches) > 0 && d.nextReturnAt.Sub(d.now) < tickInterval {
		b := d.setAsideBatches[0]
		if d.now.Sub(b.createdAt) < minSetAsideTime {
			break
		}
		queueDelay := max(d.nextReturnAt.Sub(d.now), 0) + time.Duration(len(b.messages))*setAsideSpacing
		d.nextReturnAt = d.now.Add(max(queueDelay, d.node.chargeUser(b.user, b.cost, d.now)))
		d.returnBatch(b)
	}
	for _, b := range d.setAsideBatches {
		if b.fallbackAt.Sub(d.now) < setAsideFallbackDelay/2 {
			d.nackBatch(b, d.now.Sub(b.createdAt)+setAsideFallbackDelay)
		}
	}
}

// lowestBatch returns the batch with the lowest sequence that the filter with the given ID may match, or nil.
func (d *dispatcher) lowestBatch(filterID uint64) (lowest *setAsideBatch) {
	for _, b := range d.setAsideBatches {
		if b.lastFilterID >= filterID {
			break
		}
		if lowest == nil || b.messages[0].sequence < lowest.messages[0].sequence {
			lowest = b
		}
	}
	return lowest
}

// recall returns a batch early, if an idle consumer may want its messages and the previous batch has arrived.
func (d *dispatcher) recall() {
	isDrained := !d.hasBacklog && d.pullCount > 0
	if len(d.setAsideBatches) == 0 || d.isRecalling || !isDrained && !d.drainedAt.After(d.recalledAt) {
		return
	}
	b := d.chooseRecall(isDrained)
	if b == nil {
		return
	}
	d.returnBatch(b)
	d.isRecalling = true
	d.runAsync(requestTimeout, func(ctx context.Context) func() {
		if d.confirmAcks(ctx) != nil {
			sleep(d.ctx, requestTimeout, nil) // Each batch whose nacks are lost has to wait for its fallback.
		}
		return func() { d.isRecalling, d.recalledAt, d.nextEvictionAt = false, d.now, d.now }
	})
}

// chooseRecall returns the batch to recall, or nil, and charges it to a filter or its user. isDrained is true if
// JetStream has no other messages.
func (d *dispatcher) chooseRecall(isDrained bool) *setAsideBatch {
	for _, f := range d.filters {
		if len(f.idle) == 0 || f.id <= d.setAsideBatches[0].lastFilterID {
			continue
		}
		b := d.lowestBatch(f.id)
		if unpaid := b.cost - f.recallCredit; f.match != nil && unpaid > 0 {
			// New messages come first, unless they wait for earlier ones of their group.
			if !isDrained && len(d.blockers(1)) == 0 || d.node.chargeUser(f.user, 0, d.now) > maxRecallDebt {
				continue
			}
			d.node.chargeUser(f.user, unpaid, d.now)
		}
		f.recallCredit = max(f.recallCredit-b.cost, 0)
		return b
	}
	return nil
}

// returnSetAside requeues about maxCount messages, oldest first, and waits until JetStream has processed the nacks. It
// gives up after requestTimeout.
func (d *dispatcher) returnSetAside(maxCount int) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	for maxCount > 0 && len(d.setAsideBatches) > 0 && d.ownsMessages() {
		b := d.lowestBatch(d.counter + 1)
		maxCount -= len(b.messages)
		if d.returnBatch(b); d.confirmAcks(ctx) != nil {
			return
		}
	}
}
