package sessionqueue

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// pageTimeout is how long to wait for a page of messages before asking the stream's leader instead.
	pageTimeout = 2 * time.Second
	// minSingleReads is how many messages a subscription reads one by one before it reads pages. Most backlogs are
	// short, and for each page JetStream scans the messages of other queues to count the remaining ones.
	minSingleReads = 8
	// typicalHeaderBytes is the initial buffer space for the headers of a MESSAGE frame.
	typicalHeaderBytes = 256
)

// errPageEnded ends the reading of a page whose next message cannot be delivered now.
var errPageEnded = errors.New("the rest of the page is not needed")

// storedMessage is a message of the stream. The zero value stands for a message that was not found.
type storedMessage struct {
	*nats.Msg
	seq      uint64
	storedAt time.Time
}

// receiveCopies handles the messages on the copy subjects of all queues. It never waits for NATS or for a client.
func (n *Node) receiveCopies() {
	for {
		select {
		case m := <-n.copies:
			n.handleCopy(m)
		case <-n.cfg.Streams.Lifetime().Done():
			return
		}
	}
}

func (n *Node) handleCopy(m *nats.Msg) {
	seq, storedAt, isCopy := stream.ParseSequenceAndTime(m)
	previousSeq, _ := strconv.ParseUint(message.LastHeaderValue(m.Header, nats.JSLastSequence), 10, 64)
	n.mu.Lock()
	q := n.queues[strings.TrimPrefix(m.Subject, copySubjectPrefix)]
	if q == nil || q.subscriber == nil || q.subscriber.copySub != m.Sub {
		n.mu.Unlock()
		return // The message was meant for a subscription that has ended, or precedes the first read of a new one.
	}
	s := q.subscriber
	if !isCopy {
		n.mu.Unlock()
		s.handleNodeMessage(m)
		return
	}
	defer n.mu.Unlock()
	n.recordCopy(seq, storedAt)
	q.newest, q.hasNewMessages = max(q.newest, seq), true
	if previousSeq <= q.cursor && !q.delivery.isActive {
		n.runUnlocked(&q.delivery, func() { s.deliverNew(storedMessage{m, seq, storedAt}) })
	}
	n.resumeDelivery(q)
}

// resumeDelivery schedules the queue's delivery task if a message is ready, or sets a timer for the next redelivery.
// The caller holds n.mu.
func (n *Node) resumeDelivery(q *queue) {
	s := q.subscriber
	if s == nil || s.awaitsCredit.Load() || s.isHalted.Load() {
		return
	}
	next, isDue := q.nextRequeued()
	switch {
	case isDue || q.cursor < q.newest:
		n.schedule(&q.delivery)
	case next.seq == 0:
	case s.redeliveryTimer != nil:
		s.redeliveryTimer.Reset(time.Until(next.dueAt))
	default:
		s.redeliveryTimer = time.AfterFunc(time.Until(next.dueAt), func() {
			n.mu.Lock()
			defer n.mu.Unlock()
			n.resumeDelivery(q)
		})
	}
}

// deliverFromStream is a queue's delivery task. It delivers one requeued message, or else a page of new ones. After an
// error, the next sweep schedules it again.
func (n *Node) deliverFromStream(q *queue) {
	n.mu.Lock()
	s := q.subscriber
	n.mu.Unlock()
	if s == nil {
		return
	}
	// Get the credit before choosing a message. If a NACK has freed the room, the nacked message must come first.
	messages, bytes := s.credit()
	n.mu.Lock()
	cursor, newest := q.cursor, q.newest
	requeued, isDue := q.nextRequeued()
	// A replica may still have messages that were acked on another node just now.
	needsLeader := n.cfg.Broker.IsShared() && cursor < q.maybeDeliveredUpTo
	n.mu.Unlock()
	needsLeader = needsLeader || n.cfg.Broker.MayHaveDamagedReplica()
	var err error
	switch {
	case messages <= 0:
	case isDue:
		err = s.redeliver(requeued)
	case cursor >= newest:
	case messages > 1 && !needsLeader && s.singleReadCount >= minSingleReads && s.deliverPage(cursor, newest, messages, bytes):
	default:
		s.singleReadCount++
		err = s.deliverNextFromLeader(cursor, newest)
	}
	if err != nil {
		n.cfg.Logger.Debug("failed to read a session queue; will retry", "subject", q.subject, "err", err)
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.resumeDelivery(q)
}

// deliverPage reads the messages after cursor with one Direct Get request, and delivers them. It reports whether it
// found any. If not, the request may have failed or a lagging replica may have responded.
func (s *Subscription) deliverPage(cursor, newest uint64, maxMessages, maxBytes int) (isFound bool) {
	ctx, cancel := s.node.cfg.Streams.WithTimeout(pageTimeout)
	defer cancel()
	request := stream.BatchRequest{
		Sequence: cursor + 1, Subject: s.queue.subject,
		MaxMessages: min(maxMessages, stream.MaxPageMessages), MaxBytes: min(maxBytes, stream.MaxPageBytes),
	}
	_, _ = stream.GetBatch(ctx, s.node.cfg.Broker, StreamName, request, newest, func(m *nats.Msg, seq uint64, storedAt time.Time) error {
		isFound = true
		if !s.deliverNew(storedMessage{m, seq, storedAt}) {
			return errPageEnded
		}
		return nil
	})
	return isFound
}

// deliverNextFromLeader delivers the message after cursor. If there is none, the queue has caught up with newest.
func (s *Subscription) deliverNextFromLeader(cursor, newest uint64) error {
	n, q := s.node, s.queue
	m, err := n.getFromLeader(map[string]any{"seq": cursor + 1, "next_by_subj": q.subject})
	if err != nil {
		return err
	}
	if m.seq > 0 {
		s.deliverNew(m)
		return nil
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if q.newest == newest {
		q.newest = q.cursor
	}
	return nil
}

// redeliver delivers a requeued message, or forgets it if it has left the stream.
func (s *Subscription) redeliver(requeued requeuedMessage) error {
	n, q := s.node, s.queue
	m, err := n.getFromLeader(map[string]any{"seq": requeued.seq, "next_by_subj": q.subject})
	if err != nil {
		return err
	}
	n.mu.Lock()
	q.removeRequeued(requeued.seq)
	if m.seq != requeued.seq {
		delete(q.unacked, requeued.seq)
	}
	n.mu.Unlock()
	if m.seq == requeued.seq {
		s.deliver(m, requeued.deliveryCount)
	}
	return nil
}

// deliverNew delivers m. m must be either the queue's next message or an already delivered message. deliverNew returns
// false if the receiver has no room or a requeued message must be delivered first.
func (s *Subscription) deliverNew(m storedMessage) bool {
	n, q := s.node, s.queue
	if messages, _ := s.credit(); messages <= 0 {
		return false
	}
	n.mu.Lock()
	if _, isDue := q.nextRequeued(); isDue || m.seq <= q.cursor {
		n.mu.Unlock()
		return !isDue
	}
	if q.unacked == nil {
		q.unacked = make(map[uint64]struct{})
	}
	q.cursor, q.unacked[m.seq], q.hasNewMessages = m.seq, struct{}{}, true
	n.mu.Unlock()
	return s.deliver(m, 0)
}

// deliver passes an unacked message to the receiver, unless it has expired or is not due yet. If the receiver refuses
// the message, deliver requeues it and returns false.
func (s *Subscription) deliver(m storedMessage, earlierDeliveryCount uint64) bool {
	n, q := s.node, s.queue
	n.mu.Lock()
	if retryAt, isRetry := q.retryAtBySeq[m.seq]; isRetry && retryAt.After(time.Now()) {
		q.requeue(requeuedMessage{seq: m.seq, deliveryCount: max(earlierDeliveryCount, 1), dueAt: retryAt})
		n.mu.Unlock()
		return true
	}
	isRedelivered := earlierDeliveryCount > 0 || m.seq <= q.maybeDeliveredUpTo || len(m.Header[message.PossibleDuplicateHeader]) > 0
	epoch := n.epoch
	if s.ackTimer == nil && q.subscriber == s {
		s.ackTimer = time.AfterFunc(s.ackTimeout.CheckInterval, s.checkAckTimeouts)
	}
	n.mu.Unlock()
	d := stream.Delivery{
		Reply: q.subject, Sequence: m.seq, Count: earlierDeliveryCount + 1, Redelivered: isRedelivered, Size: len(m.Data),
		Origin: message.LastHeaderValue(m.Header, message.OriginHeader), Epoch: epoch,
	}
	meta := message.Metadata{Redelivered: isRedelivered, DeliveryCount: d.Count, Sequence: m.seq, Timestamp: m.storedAt.UnixMilli()}
	if expiresAtMillis := meta.ExpiresAtMillis(m.Header); expiresAtMillis > 0 && expiresAtMillis <= time.Now().UnixMilli() {
		n.Ack(d, nil)
		return true
	}
	frameTail := message.AppendFrameTail(make([]byte, 0, len(m.Data)+typicalHeaderBytes), &s.options, s.options.Destination, m.Msg, &meta)
	if s.receiver.DeliverQueue(frameTail, d) {
		return true
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	q.requeue(requeuedMessage{seq: m.seq, deliveryCount: earlierDeliveryCount})
	return false
}

// getFromLeader reads one message from the stream's leader. request is the body of a STREAM.MSG.GET request.
func (n *Node) getFromLeader(request map[string]any) (storedMessage, error) {
	var m jetstream.RawStreamMsg
	err := n.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		m, err = n.cfg.Broker.GetFromLeader(ctx, StreamName, request)
		return err
	})
	if stream.HasErrorCode(err, int(jetstream.JSErrCodeMessageNotFound), int(jetstream.JSErrCodeStreamNotFound)) {
		return storedMessage{}, nil
	}
	return storedMessage{&nats.Msg{Header: m.Header, Data: m.Data}, m.Sequence, m.Time}, err
}
