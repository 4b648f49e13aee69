package dispatch

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
)

const (
	// readAhead is the size of the window while all consumers are busy and the queue has no priorities. It is small,
	// because a busy JetStream consumer with more than 1,024 unacked messages postpones its redeliveries.
	readAhead = 512
	// maxPullMessages and maxPullBytes limit one pull.
	maxPullMessages, maxPullBytes = 1_024, 1 << 20
	// pullExpiry is how long a pull waits for a message. A pull that is silent for lostPullTimeout counts as lost.
	pullExpiry, lostPullTimeout = 2 * time.Second, 4 * time.Second
	// swapCount is how many messages leave a full window at a time, so that missing messages can enter.
	swapCount = 128
	// entryBytes is the memory of an entry without its message.
	entryBytes = 256
)

// window is the part of a dispatcher that exchanges messages with JetStream. It has one pull open at a time, and never
// cancels it: closing the inbox has no effect while a wildcard subscription, such as /topic/>, matches that inbox.
type window struct {
	deliveries chan *nats.Msg
	inbox      *nats.Subscription
	ackWait    time.Duration
	groupSeed  maphash.Seed

	pullCount, pullBytes int // what the open pull may still deliver; pullBytes is 0 if there is no limit
	pulledAt, nextPullAt time.Time
	hasBacklog           bool      // JetStream may have more messages
	isNextLarge          bool      // the next message did not fit into a pull
	isFilling            bool      // the backlog has not been read yet, so the highest priority is unknown
	drainedAt            time.Time // when JetStream last had nothing to redeliver
	reportedBytes        int       // this dispatcher's part of Node.bytes
	flushes              []flushRequest

	renewedAt  time.Time // JetStream has confirmed that the window belonged to this dispatcher at that time
	isRenewing bool

	nextEvictionAt time.Time
	lastSwapped    uint64 // the sequence of the last message that was requeued to let missing ones in
	swappedAt      time.Time

	// A gap in the consumer sequence means that another client got messages. The stream is then scanned from scannedSeq
	// up to gapEndSeq, to find those that are missing. After a gap, hasNoGap is false until a message arrives that is
	// not a redelivery.
	lastConsumerSeq, lastSeq, scannedSeq, gapEndSeq uint64
	hasNoGap, isScanning                            bool
	gapFoundAt, nextScanAt                          time.Time
	// unacked holds the messages that are known to have been unacked when the dispatcher started. See isAcked.
	unacked map[uint64]struct{}
}

func (d *dispatcher) initWindow() {
	d.window = window{
		deliveries: make(chan *nats.Msg, 2*maxPullMessages), ackWait: message.MinAckWait(&d.info.Config),
		groupSeed: maphash.MakeSeed(), hasBacklog: true, isFilling: true, hasNoGap: true,
		lastConsumerSeq: d.info.Delivered.Consumer, scannedSeq: d.info.Delivered.Stream, unacked: map[uint64]struct{}{},
	}
	if d.info.NumAckPending > 0 { // Consumers may hold messages of the previous dispatcher, whose groups are unknown.
		d.scannedSeq, d.gapEndSeq, d.gapFoundAt = d.info.AckFloor.Stream, d.info.Delivered.Stream, d.startedAt
	}
	d.inbox, _ = d.conn.ChanSubscribe(d.conn.NewInbox(), d.deliveries) // This fails only if the connection is closed.
}

// confirmAcks waits until JetStream has processed all acks that were sent so far.
func (d *dispatcher) confirmAcks(ctx context.Context) error {
	return message.ConfirmAcks(ctx, d.conn.Conn, d.info.Stream, d.info.Name)
}

func (d *dispatcher) requeue(ackSubject string, unseenCount uint64) {
	d.node.SetUnseenCount(ackSubject, unseenCount+1)
	d.node.cfg.Nack(ackSubject, 0)
}

func (d *dispatcher) requeueEntries(entries []*entry, isUnwanted bool) {
	for _, e := range entries {
		d.requeue(e.content.Load().Reply, e.unseenCount)
		d.evict(e, isUnwanted)
	}
}

// requeueWindow requeues all waiting messages. The next pull waits a moment, so that it finds them.
func (d *dispatcher) requeueWindow() {
	d.receiveBuffered()
	d.isFilling, d.hasBacklog = true, true
	if len(d.waiting) > 0 {
		d.requeueEntries(d.entries(false), false)
		d.nextPullAt = d.now.Add(pollInterval)
	}
}

// fillWindow sends the next pull, and makes room for it if necessary.
//
// A window may grow until it is as large as the node's free memory, and must shrink when it is twice as large. The
// dispatchers of a node therefore end up with similar shares, whichever started first.
func (d *dispatcher) fillWindow() {
	size, cfg := d.size(), &d.info.Config
	free := d.node.cfg.MaxBytes - int(d.node.bytes.Add(int64(size+d.pullBytes-d.reportedBytes)))
	d.reportedBytes = size + d.pullBytes
	if size > 2*free && len(d.waiting) > 1 {
		entries := d.entries(false)
		d.requeueEntries(entries[len(entries)*3/4:], false)
		d.pollSoon()
		return
	}
	isNeeded := d.maxPriority > 0 || d.hasIdleConsumer()
	count, bytes := d.node.cfg.Window-len(d.waiting), min((free-size)/4, maxPullBytes)
	if count <= 0 || bytes <= 0 && len(d.waiting) > 0 {
		d.makeRoom()
		return
	}
	// A small message takes far more memory than its size, so the free memory also limits the number of messages.
	count = min(count, maxPullMessages, max(bytes, 0)/(2*entryBytes)+1)
	if !isNeeded {
		count = min(count, readAhead-len(d.waiting))
	}
	if d.pullCount > 0 || count <= 0 || len(d.consumers) == 0 && !isNeeded || d.isUnused() {
		return
	}
	if d.now.Before(d.nextPullAt) {
		d.pollSoon()
		return
	}
	d.pullCount, d.pullBytes, d.pulledAt = capAt(count, cfg.MaxRequestBatch), capAt(bytes, cfg.MaxRequestMaxBytes), d.now
	if !d.hasBacklog || d.isNextLarge || bytes <= 0 {
		d.pullCount, d.pullBytes = 1, 0
	}
	body := fmt.Appendf(nil, `{"batch":%d,"max_bytes":%d,%s}`, d.pullCount, d.pullBytes, d.pullWaitFields())
	// If the request is lost, maintainWindow notices.
	_ = d.conn.PublishRequest(d.node.cfg.Broker.APIPrefix()+"CONSUMER.MSG.NEXT."+d.queue.key, d.inbox.Subject, body)
}

// pullWaitFields returns the JSON fields that say how long the next pull waits for messages.
func (d *dispatcher) pullWaitFields() string {
	cfg := &d.info.Config
	switch {
	case !d.hasBacklog: // The pull must not keep an unused dispatcher running.
		expiry := min(pullExpiry, max(lingerTime-d.now.Sub(d.usedAt), pollInterval))
		return fmt.Sprintf(`"expires":%d`, capAt(expiry, cfg.MaxRequestExpires))
	case cfg.MaxAckPending > 0: // At this limit, JetStream would not respond to a no-wait pull.
		return fmt.Sprintf(`"expires":%d`, capAt(pollInterval, cfg.MaxRequestExpires))
	case d.maxPriority > 0 && d.lastSeq == 0 && d.info.NumPending == 0 && d.info.NumAckPending == 0:
		// The queue seems empty, but JetStream's pending count lags behind the stream. A plain no-wait pull relies on
		// that count, so the backlog would then arrive one message at a time and would not be sorted by priority. With
		// an expiry, JetStream reads the stream instead.
		return fmt.Sprintf(`"no_wait":true,"expires":%d`, capAt(pollInterval, cfg.MaxRequestExpires))
	}
	return `"no_wait":true`
}

// capAt returns n, but at most maximum if that is positive.
func capAt[T int | time.Duration](n, maximum T) T {
	if maximum > 0 {
		return min(n, maximum)
	}
	return n
}

// makeRoom is called when the window is full. If a consumer is idle, it sets aside the older half of the unwanted
// messages. If the consumer waits for missing messages, it requeues the newest ones, so that the missing ones can
// enter.
func (d *dispatcher) makeRoom() {
	if d.isFilling {
		d.isFilling, d.poll = false, time.After(0)
		return
	}
	if !d.hasIdleConsumer() {
		return
	}
	d.pollSoon()
	if d.now.Before(d.nextEvictionAt) || d.now.Before(d.nextPullAt) {
		return
	}
	d.nextEvictionAt = d.now.Add(2 * pollInterval)
	if unwanted := d.entries(true); len(unwanted) > 0 {
		unwanted = unwanted[:(len(unwanted)+1)/2]
		if 10*len(unwanted) >= len(d.waiting) {
			d.nextEvictionAt = d.now
		}
		d.setAside(unwanted)
	} else if len(d.blockers(1)) > 0 {
		entries := d.entries(false)
		d.lastSwapped, d.swappedAt = entries[len(entries)-1].sequence, d.now
		d.requeueEntries(entries[max(len(entries)-swapCount, len(entries)/2):], false)
	} else {
		return
	}
	d.hasBacklog, d.poll = true, time.After(0)
}

func (d *dispatcher) receiveBuffered() {
	for range len(d.deliveries) {
		d.receive(<-d.deliveries)
	}
}

// receive handles a message or a status from JetStream.
func (d *dispatcher) receive(m *nats.Msg) {
	d.receiveRequeues()
	info, ok := message.ParseAckSubject(m.Reply)
	if !ok {
		d.handleStatus(m.Header.Get("Status"), m.Header.Get("Description"))
		return
	}
	// JetStream sends no status if a pull's messages or bytes are used up exactly.
	d.pullCount--
	if d.pullCount <= 0 || d.pullBytes == m.Size() {
		d.pullCount, d.pullBytes = 0, 0
	}
	d.pullBytes = max(d.pullBytes-m.Size(), 0)
	d.hasBacklog, d.isNextLarge, d.pulledAt = info.NumPending > 0 || info.DeliveryCount > 1 || d.isFilling, false, d.now
	if info.ConsumerSequence == 1 && d.lastConsumerSeq > 0 || errors.Is(d.err, errConsumerGone) {
		d.err = errConsumerGone
		d.node.cfg.Nack(m.Reply, 0)
		return
	}
	d.recordSequences(&info)
	d.countUnacked(info.Sequence)
	if previous := d.waiting[info.Sequence]; previous != nil {
		d.remove(previous)
	}
	if message.IsForOtherConsumer(m.Header, d.info.Name) {
		d.forget(d.records[info.Sequence])
		_ = d.conn.Publish(m.Reply, []byte("+ACK")) // If the ack is lost, the message returns.
		return
	}
	if d.node.cfg.Postpone(m, &info) {
		d.forget(d.records[info.Sequence])
		return
	}
	if len(d.waiting) == 0 {
		d.renewedAt = d.now
	}
	headers := message.NewHeaders(d.node.cfg.Defaults, m, message.Metadata{Sequence: info.Sequence, Timestamp: info.StoredAt.UnixMilli()})
	e := &entry{sequence: info.Sequence, unseenCount: d.node.TakeUnseenCount(&info), size: message.MemorySize(m) + entryBytes}
	e.content.Store(&content{m, headers})
	e.groupID, e.closesGroup = d.groupOf(m)
	if d.maxPriority > 0 {
		text, _ := headers.Header("priority")
		priority, _ := strconv.Atoi(strings.TrimSpace(text)) // An invalid priority counts as 0.
		e.priority = uint8(max(min(priority, d.maxPriority, 255), 0))
	}
	d.add(e)
}

// groupOf identifies a group by a hash, so that its name takes no memory. Two groups that collide share an owner.
func (d *dispatcher) groupOf(m *nats.Msg) (id uint64, closesGroup bool) {
	name, closesGroup := message.Group(m)
	if name == "" {
		return 0, false
	}
	return maphash.String(d.groupSeed, name) | 1, closesGroup
}

func (d *dispatcher) recordSequences(info *message.DeliveryInfo) {
	if !d.hasNoGap || info.ConsumerSequence != d.lastConsumerSeq+1 {
		if info.ConsumerSequence != d.lastConsumerSeq+1 {
			d.gapFoundAt = d.now
		}
		d.gapEndSeq, d.hasNoGap = max(d.gapEndSeq, info.Sequence-1), info.DeliveryCount == 1
	} else if d.gapEndSeq <= d.scannedSeq {
		d.scannedSeq = max(d.scannedSeq, info.Sequence)
	}
	d.lastConsumerSeq, d.lastSeq = info.ConsumerSequence, max(d.lastSeq, info.Sequence)
	// JetStream sends due redeliveries before new messages, in the order in which they became due.
	if info.DeliveryCount == 1 {
		d.drainedAt = d.now
	} else if info.Sequence == d.lastSwapped {
		d.drainedAt = d.swappedAt
	} else if r := d.records[info.Sequence]; r != nil && r.missingSince.Before(d.swappedAt) {
		d.nextEvictionAt = d.now // The swap has brought a missing message back, and more may follow.
	}
}

func (d *dispatcher) handleStatus(code, description string) {
	switch {
	case code == "" || description == "Batch Completed":
		return
	case code == "404" || code == "408":
		d.hasBacklog, d.isFilling, d.drainedAt = false, false, d.now
	case description == "Message Size Exceeds MaxBytes":
		d.isNextLarge = true
	default:
		d.nextPullAt = d.now.Add(retryDelay)
		if description == "Consumer Deleted" {
			d.err = errConsumerGone
		}
		for _, k := range d.consumers {
			d.node.publish(k.inbox, "", response{SentCount: k.sentCount, MustVerify: true})
		}
	}
	d.pullCount, d.pullBytes = 0, 0
}

// decodeRemoval handles JetStream's advisory that an unacked message has expired or was deleted.
func (d *dispatcher) decodeRemoval(m *nats.Msg) {
	var advisory struct {
		Sequence uint64 `json:"stream_seq"`
	}
	if json.Unmarshal(m.Data, &advisory) != nil {
		return
	}
	d.post(func() {
		d.receiveBuffered()
		if d.waiting[advisory.Sequence] != nil {
			d.remove(d.waiting[advisory.Sequence])
		} else if r := d.records[advisory.Sequence]; r != nil && r.holder == nil {
			d.forget(r)
		}
	})
}

// maintainWindow is called periodically. It reports progress for the window, so that JetStream does not redeliver it.
func (d *dispatcher) maintainWindow() {
	if d.pullCount > 0 && d.now.Sub(d.pulledAt) > lostPullTimeout {
		d.pullCount, d.pullBytes = 0, 0
	}
	d.maintainSetAside()
	d.prune(d.drainedAt, 2*d.ackWait, d.node.cfg.MaxBytes-int(d.node.bytes.Load()))
	if len(d.waiting)+d.setAsideCount == 0 || d.isRenewing || d.now.Sub(d.renewedAt) < d.ackWait/5 {
		return
	}
	for _, e := range d.waiting {
		_ = d.conn.Publish(e.content.Load().Reply, []byte("+WPI")) // After an error, confirmAcks fails too.
	}
	startedAt, generation := d.now, d.conn.ReconnectGeneration()
	d.isRenewing = true
	d.runAsync(requestTimeout, func(ctx context.Context) func() {
		ackErr := d.confirmAcks(ctx)
		info, err := d.fetchInfo(ctx)
		return func() {
			d.isRenewing = false
			switch {
			case err == nil && !info.Created.Equal(d.info.Created), errors.Is(err, jetstream.ErrStreamNotFound) && d.isUnused():
				d.err = errConsumerGone
			case err == nil && ackErr == nil && generation == d.conn.ReconnectGeneration():
				d.renewedAt = startedAt
				d.handleInfo(info)
			}
		}
	})
}

// handleInfo drops the messages up to the ack floor, which were purged. It lets native consumers have the unwanted
// messages that remain in the window, or all messages if the queue has no other consumers.
func (d *dispatcher) handleInfo(info *jetstream.ConsumerInfo) {
	ackFloor := info.AckFloor.Stream
	for _, e := range d.waiting {
		if e.sequence <= ackFloor {
			d.remove(e)
		}
	}
	d.forgetBatches(func(b *setAsideBatch) bool { return b.messages[len(b.messages)-1].sequence <= ackFloor })
	// Messages can expire faster than their batches return.
	for info.NumAckPending > 0 && d.setAsideCount > 2*info.NumAckPending+d.node.cfg.Window {
		d.returnBatch(d.setAsideBatches[0])
	}
	if hasNativeConsumer := info.NumWaiting > min(d.pullCount, 1); !hasNativeConsumer {
		return
	}
	if d.isUnused() {
		d.returnSetAside(d.setAsideCount)
	}
	if unwanted := d.entries(true); len(unwanted) > 0 {
		d.requeueEntries(unwanted, true)
		d.nextPullAt = d.now.Add(retryDelay)
	}
}
