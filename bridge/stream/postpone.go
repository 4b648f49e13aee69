package stream

import (
	"cmp"
	"container/heap"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

// A message is postponed if a client nacks it with a delay, or if JetStream delivers it before its delivery delay has
// ended. It stays unacked until it is due.
//
// JetStream's redelivery timer does not scale. For each due time, and after each nack with a delay, it walks through
// all unacked messages of the consumer. If there are more than maxReliablePending, it gives up whenever an ack arrives.
// The node therefore keeps the due times itself, and sends a plain nack when one is reached. JetStream's timer is set
// to a later time, as the fallback in case this node crashes.

const (
	maxReliablePending = 1_024
	// The fallback comes fallbackDelay after the due time. Each message that already waits adds fallbackSpacing, which
	// leaves time to requeue them if all are due at once.
	fallbackDelay, fallbackSpacing = 10 * time.Second, 50 * time.Microsecond
	// Nacks with a delay are collected for nackFlushInterval, plus nackFlushSpacing for each message that waits, which
	// limits the share of time that JetStream spends on its walks. JetStream retries a walk in steps of 100 ms, so the
	// interval must not be a multiple of that.
	nackFlushInterval, nackFlushSpacing = 150 * time.Millisecond, 2 * time.Microsecond
	// minDueCheckInterval and maxDueCheckInterval bound the time between two rounds of a dueTimer.
	minDueCheckInterval, maxDueCheckInterval = 50 * time.Millisecond, time.Minute
	// maxNacksInFlight is the number of nacks that a dueTimer sends before it waits for JetStream. One round
	// requeues up to maxBatchesPerRound such batches.
	maxNacksInFlight, maxBatchesPerRound = 1_000, 30
	// maxNotFoundCount is how often a consumer may be missing before it counts as deleted. A server that has just
	// started may not have loaded it.
	maxNotFoundCount = 10
)

// postponement is one postponed message.
type postponement struct {
	Sequence       uint64
	DueAt          int64 // in Unix nanoseconds
	FallbackMillis int32 // the time from DueAt to the fallback, or 0 if that is not set yet
	IsRetry        bool  // a client has nacked the message
}

func (p postponement) withFallback(afterDue time.Duration) postponement {
	p.FallbackMillis = int32(min(afterDue, time.Hour).Milliseconds())
	return p
}

func (p postponement) remainingDelay(now time.Time) time.Duration {
	return time.Duration(p.DueAt - now.UnixNano())
}

// exactDelay is always positive, because JetStream stores and replicates only a nack that has a delay.
func (p postponement) exactDelay(now time.Time) time.Duration { return max(p.remainingDelay(now), 1) }

func (p postponement) fallbackDelay(now time.Time) time.Duration {
	return p.remainingDelay(now) + time.Duration(p.FallbackMillis)*time.Millisecond
}

// isTooLate reports whether a nack could arrive after the fallback, and thus take the message away from a client.
func (p postponement) isTooLate(now time.Time) bool {
	return p.fallbackDelay(now) < min(time.Duration(p.FallbackMillis)*time.Millisecond, fallbackDelay)/2
}

// newPostponement is a postponement that is not in its timer's heap yet.
type newPostponement struct {
	postponement
	addedAt time.Time
}

// dueHeap is a min-heap by due time, and then by sequence.
type dueHeap []postponement

func (h dueHeap) Len() int { return len(h) }
func (h dueHeap) Less(i, j int) bool {
	return cmp.Or(cmp.Compare(h[i].DueAt, h[j].DueAt), cmp.Compare(h[i].Sequence, h[j].Sequence)) < 0
}
func (h dueHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *dueHeap) Push(p any)   { *h = append(*h, p.(postponement)) }
func (h *dueHeap) Pop() any {
	p := (*h)[len(*h)-1]
	if *h = (*h)[:len(*h)-1]; len(*h) < cap(*h)/4 {
		*h = slices.Clone(*h)
	}
	return p
}

// ConsumerKey names a consumer.
type ConsumerKey struct{ Stream, Consumer string }

// dueTimers holds a dueTimer for each consumer that has postponed messages.
type dueTimers struct {
	handoverSub *nats.Subscription
	stop        chan struct{} // closed while mu is held
	wg          sync.WaitGroup
	restored    restoredRetries

	mu         sync.Mutex
	byConsumer map[ConsumerKey]*dueTimer // guarded by mu
}

// dueTimer requeues the postponed messages of one consumer. Its goroutine runs for as long as it has any.
type dueTimer struct {
	ConsumerKey
	client        *Client
	wake          chan struct{}
	notFoundCount int // only the goroutine uses it

	// Only the goroutine changes info, unsent and waiting, so it may read them without the lock.
	mu      sync.Mutex
	info    *jetstream.ConsumerInfo // as of the current round
	added   []newPostponement       // since the last round
	unsent  []newPostponement       // JetStream does not have their fallback yet
	waiting dueHeap
}

// Postpone reports whether a message has arrived before its delivery delay or a restored retry delay has ended. If so,
// it makes JetStream redeliver the message on time. The message must have just arrived. Postpone does not block.
func (c *Client) Postpone(m *nats.Msg, info *message.DeliveryInfo) (isPostponed bool) {
	retryAt := c.dueTimers.restored.take(info)
	dueAt := max(retryAt, time.UnixMilli(message.DueTimeMillis(m.Header)).UnixNano())
	if dueAt <= 0 || dueAt <= time.Now().UnixNano() {
		return false
	}
	c.postpone(m.Reply, postponement{DueAt: dueAt, IsRetry: retryAt > 0})
	return true
}

// postpone takes the sequence of p from ackSubject.
func (c *Client) postpone(ackSubject string, p postponement) {
	if info, ok := message.ParseAckSubject(ackSubject); ok {
		p.Sequence = info.Sequence
		c.addToDueTimer(ConsumerKey{info.Stream, info.Consumer}, p)
	}
}

// isShortDelay reports whether the consumer's ack wait can serve as the fallback, which saves JetStream a walk.
func isShortDelay(delay, ackWait time.Duration) bool {
	return delay <= ackWait/2 && ackWait <= broker.DefaultAckWait
}

// planRetry returns the payload that sets the fallback of a retry, and the function to call after sending it. Unlike a
// delayed message, a retry has no header that would keep it from being early after a crash. The dueTimer sets the
// fallback once more, in case a progress report that was already under way has replaced it.
func (c *Client) planRetry(d Delivery, dueAt time.Time) (payload []byte, postpone func()) {
	payload = progressPayload
	if delay := time.Until(dueAt); d.subscription == nil || !isShortDelay(delay, d.subscription.consumer.ackWait) {
		payload = nakPayload(delay + fallbackDelay)
	}
	return payload, func() { c.postpone(d.Reply, postponement{DueAt: dueAt.UnixNano(), IsRetry: true}) }
}

// addToDueTimer adds all of the messages, or none if the Client has stopped.
func (c *Client) addToDueTimer(key ConsumerKey, messages ...postponement) (ok bool) {
	timers := &c.dueTimers
	timers.mu.Lock()
	defer timers.mu.Unlock()
	select {
	case <-timers.stop:
		return false
	default:
	}
	t := timers.byConsumer[key]
	if t == nil {
		t = &dueTimer{ConsumerKey: key, client: c, wake: make(chan struct{}, 1)}
		timers.byConsumer[key] = t
		defer timers.wg.Go(t.run)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range messages {
		t.added = append(t.added, newPostponement{p, time.Now()})
	}
	select {
	case t.wake <- struct{}{}:
	default:
	}
	return true
}

// PendingRetries implements dispatch.Config.PendingRetries.
func (c *Client) PendingRetries(streamName, consumerName string, createdAt time.Time) (sequences []uint64) {
	c.dueTimers.mu.Lock()
	t := c.dueTimers.byConsumer[ConsumerKey{streamName, consumerName}]
	c.dueTimers.mu.Unlock()
	if t == nil {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range slices.Concat(t.added, t.unsent) {
		if p.IsRetry && !p.addedAt.Before(createdAt) {
			sequences = append(sequences, p.Sequence)
		}
	}
	for _, p := range t.waiting {
		if p.IsRetry && t.info.Created.Equal(createdAt) {
			sequences = append(sequences, p.Sequence)
		}
	}
	return sequences
}

func (t *dueTimer) run() {
	for {
		minDelay, maxDelay := pullRetryDelay, time.Duration(0)
		if err := t.runRound(); err == nil {
			minDelay, maxDelay = minDueCheckInterval, t.nextRoundDelay()
		} else {
			t.client.log.Debug("failed to requeue postponed messages; will retry", "stream", t.Stream, "err", err)
		}
		if t.removeIfEmpty() {
			return
		}
		if !t.sleep(minDelay, nil) || !t.sleep(maxDelay-minDelay, t.wake) {
			t.handOver()
			return
		}
	}
}

// sleep waits for d or a value from wake. It returns false if the Client stops.
func (t *dueTimer) sleep(d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-t.client.dueTimers.stop:
		return false
	}
	return true
}

func (t *dueTimer) removeIfEmpty() (isEmpty bool) {
	timers := &t.client.dueTimers
	timers.mu.Lock() // This also keeps t.added from changing.
	defer timers.mu.Unlock()
	if isEmpty = len(t.added)+len(t.unsent)+len(t.waiting) == 0; isEmpty {
		delete(timers.byConsumer, t.ConsumerKey)
	}
	return isEmpty
}

func (t *dueTimer) ackWait() time.Duration { return message.MinAckWait(&t.info.Config) }

// flushDelay returns the time until setFallbacks is needed.
func (t *dueTimer) flushDelay() time.Duration {
	if len(t.unsent) == 0 {
		return maxDueCheckInterval
	}
	return min(nackFlushInterval+time.Duration(t.info.NumAckPending)*nackFlushSpacing, t.ackWait()/8) - time.Since(t.unsent[0].addedAt)
}

func (t *dueTimer) nextRoundDelay() time.Duration {
	if len(t.waiting) == 0 {
		return t.flushDelay()
	}
	return min(t.flushDelay(), t.waiting[0].remainingDelay(time.Now()))
}

func (t *dueTimer) runRound() error {
	ctx, cancel := t.client.WithTimeout(flushTimeout)
	defer cancel()
	if err := t.refresh(ctx); err != nil || t.info == nil {
		return err
	}
	if t.flushDelay() <= 0 {
		if err := t.setFallbacks(ctx); err != nil {
			return err
		}
	}
	// The heap does not learn which messages expire or are purged. If those are the majority, leave some to JetStream.
	if pending := t.info.NumAckPending; pending > 0 && len(t.waiting) > 2*pending+maxReliablePending {
		if err := t.nackWhile(ctx, func(postponement) bool { return true }, postponement.exactDelay); err != nil {
			return err
		}
	}
	now := time.Now()
	isDue := func(p postponement) bool { return p.remainingDelay(now) <= 0 }
	return t.nackWhile(ctx, isDue, func(postponement, time.Time) time.Duration { return 0 })
}

// refresh sets t.info, which is nil if the consumer does not exist, and takes in the added messages. It drops the
// messages of a deleted consumer, because a new queue with the same name uses the same sequences.
func (t *dueTimer) refresh(ctx context.Context) error {
	select {
	case <-t.wake:
	default:
	}
	t.mu.Lock()
	added := t.added // The response may be older than the messages that are added from now on.
	t.mu.Unlock()
	var info *jetstream.ConsumerInfo
	consumer, err := t.client.cfg.Broker.JS.Consumer(ctx, t.Stream, t.Consumer)
	if err == nil {
		info, t.notFoundCount = consumer.CachedInfo(), 0
	} else if !errors.Is(err, jetstream.ErrConsumerNotFound) && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	} else if t.notFoundCount++; t.info != nil && t.notFoundCount < maxNotFoundCount {
		return err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.added = append([]newPostponement(nil), t.added[len(added):]...)
	if info == nil || t.info != nil && !info.Created.Equal(t.info.Created) {
		t.unsent, t.waiting = nil, nil
		added = slices.DeleteFunc(added, func(p newPostponement) bool { return info == nil || p.addedAt.Before(info.Created) })
	}
	t.info = info
	for len(t.waiting) > 0 && t.waiting[0].Sequence <= AckFloor(info) {
		heap.Pop(&t.waiting)
	}
	for _, p := range added {
		if delay := p.remainingDelay(p.addedAt); p.FallbackMillis == 0 && isShortDelay(delay, t.ackWait()) {
			p.postponement = p.withFallback(t.ackWait() - delay)
		}
		if p.FallbackMillis > 0 {
			heap.Push(&t.waiting, p.postponement)
		} else {
			t.unsent = append(t.unsent, p)
		}
	}
	return nil
}

// setFallbacks moves the unsent messages to the heap, as soon as JetStream has confirmed their fallback.
func (t *dueTimer) setFallbacks(ctx context.Context) error {
	for len(t.unsent) > 0 {
		count, expiredAt := min(len(t.unsent), maxNacksInFlight), time.Now().Add(-t.ackWait())
		var batch []postponement
		for _, p := range t.unsent[:count] {
			if p.addedAt.After(expiredAt) { // JetStream may have redelivered the others.
				batch = append(batch, p.withFallback(fallbackDelay+time.Duration(len(t.waiting))*fallbackSpacing))
			}
		}
		if err := t.nack(ctx, batch, postponement.fallbackDelay); err != nil {
			return err
		}
		t.mu.Lock()
		for _, p := range batch {
			heap.Push(&t.waiting, p)
		}
		if t.unsent = t.unsent[count:]; len(t.unsent) == 0 {
			t.unsent = nil
		}
		t.mu.Unlock()
	}
	return nil
}

// nackWhile removes and nacks the first message of the heap for as long as it is selected. A nack that fails is not
// repeated, because it may have arrived.
func (t *dueTimer) nackWhile(ctx context.Context, isSelected func(postponement) bool, delay func(postponement, time.Time) time.Duration) error {
	for range maxBatchesPerRound {
		var batch []postponement
		t.mu.Lock()
		for len(t.waiting) > 0 && len(batch) < maxNacksInFlight && isSelected(t.waiting[0]) {
			batch = append(batch, heap.Pop(&t.waiting).(postponement))
		}
		t.mu.Unlock()
		// A message is postponed twice if it has returned early, after a failure of NATS.
		batch = slices.CompactFunc(batch, func(a, b postponement) bool { return a.Sequence == b.Sequence })
		if err := t.nack(ctx, batch, delay); err != nil || len(batch) == 0 {
			return err
		}
	}
	return nil
}

// nack nacks the messages, unless it is too late for that, and waits until JetStream has processed the nacks.
func (t *dueTimer) nack(ctx context.Context, batch []postponement, delay func(postponement, time.Time) time.Duration) error {
	if len(batch) == 0 {
		return nil
	}
	conn, now := t.client.cfg.Broker.ControlConn, time.Now()
	info := message.DeliveryInfo{Stream: t.Stream, Consumer: t.Consumer, DeliveryCount: 1, ConsumerSequence: t.info.Delivered.Consumer}
	for _, p := range batch {
		if info.Sequence = p.Sequence; p.isTooLate(now) {
			continue
		}
		if err := conn.Publish(message.AckSubject(info), nakPayload(delay(p, now))); err != nil {
			return err
		}
	}
	return message.ConfirmAcks(ctx, conn.Conn, t.Stream, t.Consumer)
}
