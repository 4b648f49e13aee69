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
	// usagePrefix is the prefix of the subjects on which a node responds while it has subscriptions on a queue.
	usagePrefix = "_natstomp.users."
	// noticePrefix is the prefix of the subjects on which nodes notify each other about queues.
	noticePrefix   = "_natstomp.queue."
	noticeUsed     = "used"     // the sender had a subscription on the queue until now
	noticeDeleting = "deleting" // the sender is about to delete the queue's stream
	noticeDeleted  = "deleted"  // the sender has finished or abandoned the deletion
	// nodeHeader identifies the node that sent a notice.
	nodeHeader = "Natstomp-Node"
	// usageTimeout is how long a node may take to report that it uses a queue before the queue is deleted with its
	// messages. shortUsageTimeout applies if the queue is empty or the nodes have been asked before.
	usageTimeout, shortUsageTimeout = 3 * time.Second, 500 * time.Millisecond
)

// usageTracker lets the nodes that share a NATS server find out which queues are in use and which are being deleted. It
// relies on core NATS subscriptions only and stores no state in JetStream.
type usageTracker struct {
	b      *Bridge
	nodeID string

	usageRequests  chan *nats.Msg
	notices        *nats.Subscription // receives the notices of all nodes
	handledNotices atomic.Int64       // number of notices processed

	mu             sync.Mutex
	usageSubs      map[*queue]*nats.Subscription // guarded by mu
	deletionStarts map[string]time.Time          // guarded by mu; when another node began to delete a queue, by channel
}

func newUsageTracker(b *Bridge) *usageTracker {
	return &usageTracker{
		b:              b,
		nodeID:         nats.NewInbox()[len(nats.InboxPrefix):],
		usageRequests:  make(chan *nats.Msg, 256),
		usageSubs:      make(map[*queue]*nats.Subscription),
		deletionStarts: make(map[string]time.Time),
	}
}

// start subscribes to the notices of other nodes.
func (u *usageTracker) start() (err error) {
	u.notices, err = u.b.cfg.Broker.Control.Subscribe(noticePrefix+"*", func(m *nats.Msg) {
		if m.Header.Get(nodeHeader) != u.nodeID {
			u.handleNotice(strings.TrimPrefix(m.Subject, noticePrefix), m.Data)
		}
		u.handledNotices.Add(1)
	})
	return err
}

func (u *usageTracker) handleNotice(notice string, payload []byte) {
	channel := string(payload)
	switch notice {
	case noticeUsed:
		u.b.queues.handleRemoteUse(channel)
	case noticeDeleting:
		u.mu.Lock()
		u.deletionStarts[channel] = time.Now()
		u.mu.Unlock()
	case noticeDeleted:
		// Do this first, so that a caller waiting to recreate the queue sees the deletion.
		u.b.queues.handleRemoteDeletion(channel)
		u.mu.Lock()
		delete(u.deletionStarts, channel)
		u.mu.Unlock()
	}
}

// isDeleting reports whether another node is deleting the channel's queue.
func (u *usageTracker) isDeleting(channel string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	since, ok := u.deletionStarts[channel]
	// After the timeout, assume that the node crashed or its notice was lost.
	return ok && time.Since(since) < deletionTimeout
}

// waitForNotices returns once this node has processed all notices that the server received before the call.
func (u *usageTracker) waitForNotices() error {
	err := u.b.cfg.Broker.Control.FlushTimeout(stream.APITimeout)
	for err == nil {
		pending, _, _ := u.notices.Pending() // If Pending fails, Delivered fails too.
		delivered, subErr := u.notices.Delivered()
		if pending == 0 && u.handledNotices.Load() >= delivered || subErr != nil {
			return subErr
		}
		u.b.Streams.Sleep(100 * time.Microsecond)
	}
	return err
}

// respondToUsageRequests replies to other nodes that ask whether a queue is in use, until the bridge stops.
func (u *usageTracker) respondToUsageRequests() {
	for {
		select {
		case m := <-u.usageRequests:
			_ = m.Respond([]byte("here")) // This fails only if NATS is unavailable.
		case <-u.b.Streams.Lifetime().Done():
			return
		}
	}
}

func (u *usageTracker) stop() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, sub := range u.usageSubs {
		_ = sub.Unsubscribe() // This fails only if the connection is closed, which has ended the subscription too.
	}
	if u.notices != nil {
		_ = u.notices.Unsubscribe() // The error is harmless, as above.
	}
}

// update subscribes to the queue's usage subject if this node has subscriptions on the queue, and unsubscribes
// otherwise. It reports whether it subscribed.
func (u *usageTracker) update(q *queue) (subscribed bool, err error) {
	for {
		u.mu.Lock()
		unused := q.stream.Window.IsUnused()
		sub := u.usageSubs[q]
		if unused {
			delete(u.usageSubs, q)
		}
		u.mu.Unlock()
		switch {
		case unused == (sub == nil):
			return subscribed, nil
		case unused:
			if err := sub.Unsubscribe(); err != nil {
				return subscribed, err
			}
			continue
		}
		sub, err := u.b.cfg.Broker.Control.ChanSubscribe(usagePrefix+q.stream.Name, u.usageRequests)
		if err != nil {
			return subscribed, err
		}
		subscribed = true
		u.mu.Lock()
		if u.usageSubs[q] == nil {
			u.usageSubs[q], sub = sub, nil
		}
		u.mu.Unlock()
		if sub != nil {
			_ = sub.Unsubscribe() // A concurrent call subscribed first. A duplicate response is harmless.
		}
	}
}

// isInUse reports whether any node has subscriptions on the queue.
//
// If deletion would lose messages, interest in the usage subject counts as use, so a paused node protects the queue
// until NATS closes its connection. A response within the timeout is required instead if onlyIfEmpty is set, or if a
// wildcard subscriber covers all usage subjects, because its interest cannot be told from a node's.
func (u *usageTracker) isInUse(q *queue, onlyIfEmpty bool, timeout time.Duration) bool {
	if !onlyIfEmpty {
		hasWildcardSubscriber, err := u.b.Streams.HasSubscribers(usagePrefix + "nobody") // No queue's stream has this name.
		if err != nil {
			return true
		}
		if !hasWildcardSubscriber {
			hasInterest, err := u.b.Streams.HasSubscribers(usagePrefix + q.stream.Name)
			return hasInterest || err != nil
		}
	}
	_, err := u.b.cfg.Broker.Control.Request(usagePrefix+q.stream.Name, nil, timeout)
	return !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, nats.ErrTimeout)
}

// publishNotice sends a notice about a channel's queue to the other nodes.
func (u *usageTracker) publishNotice(notice, channel string) error {
	return u.b.cfg.Broker.Control.PublishMsg(&nats.Msg{Subject: noticePrefix + notice, Header: nats.Header{nodeHeader: {u.nodeID}}, Data: []byte(channel)})
}

// publishNoticeAndFlush sends a notice and waits until the server has received it.
func (u *usageTracker) publishNoticeAndFlush(notice, channel string) error {
	if err := u.publishNotice(notice, channel); err != nil {
		return err
	}
	return u.b.Streams.FlushControl()
}
