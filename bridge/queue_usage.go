package bridge

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// usageSubjectPrefix, followed by a queue's stream name, forms the queue's usage subject. A node subscribes to that
	// subject while it has subscriptions on the queue. Other nodes then know that they must not delete the queue.
	usageSubjectPrefix = "_natstomp.users."
	// noticeSubjectPrefix is the prefix of the subjects on which nodes notify each other about queues.
	noticeSubjectPrefix = "_natstomp.queue."
	noticeQueueUsed     = "used"     // the sending node had a subscription on the queue until now
	noticeQueueDeleting = "deleting" // the sending node is about to delete the queue's stream
	noticeQueueDeleted  = "deleted"  // the sending node has finished or abandoned deleting the queue
	// senderNodeHeader identifies the node that sent a notice.
	senderNodeHeader = "Natstomp-Node"
	// Before a node deletes a queue, it asks whether other nodes use the queue. usageResponseTimeout is how long it
	// waits for a response. shortUsageResponseTimeout applies instead if the queue is empty, and when the node asks a
	// second time just before the deletion.
	usageResponseTimeout, shortUsageResponseTimeout = 3 * time.Second, 500 * time.Millisecond
)

// queueUsageTracker lets the nodes that share a NATS server find out which queues are in use and which are being
// deleted. It relies on core NATS subscriptions only and stores no state in JetStream.
type queueUsageTracker struct {
	b      *Bridge
	nodeID string

	usageRequests      chan *nats.Msg
	noticeSub          *nats.Subscription // receives the notices of all nodes
	handledNoticeCount atomic.Int64

	mu                 sync.Mutex
	usageSubs          map[*queue]*nats.Subscription // guarded by mu
	deletionStartTimes map[string]time.Time          // guarded by mu; when another node began to delete a queue, by channel
}

func newQueueUsageTracker(b *Bridge) *queueUsageTracker {
	return &queueUsageTracker{
		b:                  b,
		nodeID:             nats.NewInbox()[len(nats.InboxPrefix):],
		usageRequests:      make(chan *nats.Msg, 256),
		usageSubs:          make(map[*queue]*nats.Subscription),
		deletionStartTimes: make(map[string]time.Time),
	}
}

// start subscribes to the notices of other nodes.
func (u *queueUsageTracker) start() (err error) {
	u.noticeSub, err = u.b.cfg.Broker.ControlConn.Subscribe(noticeSubjectPrefix+"*", func(m *nats.Msg) {
		if m.Header.Get(senderNodeHeader) != u.nodeID {
			u.handleNotice(strings.TrimPrefix(m.Subject, noticeSubjectPrefix), m.Data)
		}
		u.handledNoticeCount.Add(1)
	})
	return err
}

func (u *queueUsageTracker) handleNotice(noticeKind string, payload []byte) {
	channel := string(payload)
	switch noticeKind {
	case noticeQueueUsed:
		u.b.queues.handleUseByOtherNode(channel)
	case noticeQueueDeleting:
		u.mu.Lock()
		u.deletionStartTimes[channel] = time.Now()
		u.mu.Unlock()
	case noticeQueueDeleted:
		// Mark this node's queue object as deleted before removing the entry from deletionStartTimes. Removing the
		// entry releases the goroutines that wait to recreate the queue, and they must not assume that the old stream
		// still exists.
		u.b.queues.handleDeletionByOtherNode(channel)
		u.mu.Lock()
		delete(u.deletionStartTimes, channel)
		u.mu.Unlock()
	}
}

// isOtherNodeDeleting reports whether another node is deleting the channel's queue.
func (u *queueUsageTracker) isOtherNodeDeleting(channel string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	startedAt, ok := u.deletionStartTimes[channel]
	// A deletion that began more than deletionTimeout ago counts as finished, because the deleting node has crashed or
	// its final notice was lost.
	return ok && time.Since(startedAt) < deletionTimeout
}

// waitForNotices waits until this node has processed all pending notices from other nodes about used and deleted
// queues. A notice is pending if the NATS server received it before the call.
func (u *queueUsageTracker) waitForNotices() error {
	err := u.b.cfg.Broker.ControlConn.FlushTimeout(stream.APITimeout)
	for err == nil {
		// The error of Pending is ignored, because Delivered returns an error in the same cases.
		pendingCount, _, _ := u.noticeSub.Pending()
		deliveredCount, subErr := u.noticeSub.Delivered()
		if pendingCount == 0 && u.handledNoticeCount.Load() >= deliveredCount || subErr != nil {
			return subErr
		}
		u.b.Streams.Sleep(100 * time.Microsecond)
	}
	return err
}

// respondToUsageRequests replies to other nodes that ask whether a queue is in use, until the bridge stops.
func (u *queueUsageTracker) respondToUsageRequests() {
	for {
		select {
		case m := <-u.usageRequests:
			_ = m.Respond([]byte("here")) // This fails only if NATS is unavailable.
		case <-u.b.Streams.Lifetime().Done():
			return
		}
	}
}

func (u *queueUsageTracker) stop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, sub := range u.usageSubs {
		_ = sub.Unsubscribe() // This fails only if the connection is closed, which has ended the subscription too.
	}
	if u.noticeSub != nil {
		_ = u.noticeSub.Unsubscribe() // This fails only if the connection is closed, which has ended the subscription too.
	}
}

// updateUsageSubscription maintains the NATS subscription that shows other nodes that this node uses the queue. It
// subscribes if the queue has local subscribers, and unsubscribes if it has none. It reports whether this call created
// the NATS subscription.
func (u *queueUsageTracker) updateUsageSubscription(q *queue) (didSubscribe bool, err error) {
	for {
		u.mu.Lock()
		isQueueUnused := q.stream.PublishWindow.IsUnused()
		sub := u.usageSubs[q]
		if isQueueUnused {
			delete(u.usageSubs, q)
		}
		u.mu.Unlock()
		switch {
		case isQueueUnused == (sub == nil):
			return didSubscribe, nil
		case isQueueUnused:
			if err := sub.Unsubscribe(); err != nil {
				return didSubscribe, err
			}
			continue
		}
		sub, err := u.b.cfg.Broker.ControlConn.ChanSubscribe(usageSubjectPrefix+q.stream.Name, u.usageRequests)
		if err != nil {
			return didSubscribe, err
		}
		didSubscribe = true
		u.mu.Lock()
		if u.usageSubs[q] == nil {
			u.usageSubs[q], sub = sub, nil
		}
		u.mu.Unlock()
		if sub != nil {
			_ = sub.Unsubscribe() // Drop the duplicate subscription: a concurrent call subscribed first.
		}
	}
}

// isInUse reports whether any node has subscriptions on the queue.
//
// A node that uses a queue subscribes to a NATS subject for that queue (see usageSubjectPrefix). Normally isInUse only
// checks whether that subject has a subscriber. A paused node therefore protects the queue's messages until NATS closes
// its connection. In two cases, isInUse instead sends a request and requires a response within the timeout:
//   - onlyIfEmpty is set, so the deletion cannot lose messages.
//   - A wildcard subscriber matches the subjects of all queues, so the presence of a subscriber proves nothing.
func (u *queueUsageTracker) isInUse(q *queue, onlyIfEmpty bool, timeout time.Duration) bool {
	if !onlyIfEmpty {
		// No node subscribes to the subject that ends in "nobody", so any subscriber to it must be using a wildcard.
		hasWildcardSubscriber, err := u.b.Streams.HasSubscribers(usageSubjectPrefix + "nobody")
		if err != nil {
			return true
		}
		if !hasWildcardSubscriber {
			hasSubscribers, err := u.b.Streams.HasSubscribers(usageSubjectPrefix + q.stream.Name)
			return hasSubscribers || err != nil
		}
	}
	_, err := u.b.cfg.Broker.ControlConn.Request(usageSubjectPrefix+q.stream.Name, nil, timeout)
	return !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, nats.ErrTimeout)
}

// publishNotice sends a notice about a channel's queue to the other nodes.
func (u *queueUsageTracker) publishNotice(noticeKind, channel string) error {
	return u.b.cfg.Broker.ControlConn.PublishMsg(&nats.Msg{Subject: noticeSubjectPrefix + noticeKind, Header: nats.Header{senderNodeHeader: {u.nodeID}}, Data: []byte(channel)})
}

// publishNoticeAndFlush sends a notice and waits until the server has received it.
func (u *queueUsageTracker) publishNoticeAndFlush(noticeKind, channel string) error {
	if err := u.publishNotice(noticeKind, channel); err != nil {
		return err
	}
	return u.b.Streams.FlushControlConn()
}
