package queue

import (
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// This file finds out whether a queue is unused, so that it can be deleted. The nodes that share a NATS server
// tell each other which queues they have created, which they use and which they are deleting. They do so over core
// NATS, and store no state in JetStream.

const (
	// usageSubjectPrefix, followed by a queue's stream name, forms the queue's usage subject. A node subscribes to that
	// subject while it has subscriptions on the queue. Other nodes then know that they must not delete the queue.
	usageSubjectPrefix = "_natstomp.users."
	// noticeSubjectPrefix is the prefix of the subjects on which nodes notify each other about queues.
	noticeSubjectPrefix = "_natstomp.queue."
	noticeQueueCreated  = "created"  // the sending node has created the queue; the payload is its stream's information
	noticeQueueUsed     = "used"     // the sending node had a subscription on the queue until now
	noticeQueueDeleting = "deleting" // the sending node is about to delete the queue's stream
	noticeQueueDeleted  = "deleted"  // the sending node has finished or abandoned deleting the queue
	// senderNodeHeader identifies the node that sent a notice.
	senderNodeHeader = "Natstomp-Node"
	// usageResponseTimeout is how long a node waits for a response when it asks whether other nodes use a queue.
	usageResponseTimeout = 3 * time.Second
	// shortUsageResponseTimeout applies instead if the queue is empty, and when the node asks a second time just before
	// the deletion.
	shortUsageResponseTimeout = 500 * time.Millisecond
)

// usageTracker exchanges one node's notices and usage requests with the other nodes. After Start, its methods are safe
// for concurrent use.
type usageTracker struct {
	cfg    *Config
	nodeID string
	// onUsed is called when another node has used the channel's queue until now, and onDeleted when another node has
	// finished or abandoned deleting it. They are called from one goroutine and must not block.
	onUsed, onDeleted func(channel string)
	onCreated         func(*jetstream.StreamInfo) // like onUsed, for a queue that another node has created

	usageRequests      chan *nats.Msg
	noticeSub          *nats.Subscription // receives the notices of all nodes
	handledNoticeCount atomic.Int64

	mu                 sync.Mutex
	usageSubs          map[*stream.Stream]*nats.Subscription // guarded by mu
	deletionStartTimes map[string]time.Time                  // guarded by mu; when a node began to delete a queue, by channel
}

// newUsageTracker returns a usageTracker. Call Start before using it.
func newUsageTracker(cfg *Config, onCreated func(*jetstream.StreamInfo), onUsed, onDeleted func(channel string)) *usageTracker {
	return &usageTracker{
		cfg:                cfg,
		onCreated:          onCreated,
		onUsed:             onUsed,
		onDeleted:          onDeleted,
		nodeID:             nats.NewInbox()[len(nats.InboxPrefix):],
		usageRequests:      make(chan *nats.Msg, 256),
		usageSubs:          make(map[*stream.Stream]*nats.Subscription),
		deletionStartTimes: make(map[string]time.Time),
	}
}

// start subscribes to the notices of other nodes, and responds to their usage requests until Config.Streams stops.
func (u *usageTracker) start() (err error) {
	u.noticeSub, err = u.cfg.Broker.ControlConn.Subscribe(noticeSubjectPrefix+"*", func(m *nats.Msg) {
		if m.Header.Get(senderNodeHeader) != u.nodeID {
			u.handleNotice(strings.TrimPrefix(m.Subject, noticeSubjectPrefix), m.Data)
		}
		u.handledNoticeCount.Add(1)
	})
	if err == nil {
		u.cfg.Streams.StartGoroutine(u.respondToUsageRequests)
	}
	return err
}

func (u *usageTracker) handleNotice(noticeKind string, payload []byte) {
	channel := string(payload)
	switch noticeKind {
	case noticeQueueCreated:
		if info := new(jetstream.StreamInfo); json.Unmarshal(payload, info) == nil {
			u.onCreated(info)
		}
	case noticeQueueUsed:
		u.onUsed(channel)
	case noticeQueueDeleting:
		u.setDeleting(channel, true)
	case noticeQueueDeleted:
		// Mark this node's queue object as deleted before removing the entry from deletionStartTimes. Removing the
		// entry releases the goroutines that wait to recreate the queue, and they must not assume that the old stream
		// still exists.
		u.onDeleted(channel)
		u.setDeleting(channel, false)
	}
}

func (u *usageTracker) setDeleting(channel string, isDeleting bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if isDeleting {
		u.deletionStartTimes[channel] = time.Now()
	} else {
		delete(u.deletionStartTimes, channel)
	}
}

// isDeleting reports whether this node or another is deleting the channel's queue.
func (u *usageTracker) isDeleting(channel string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	startedAt, ok := u.deletionStartTimes[channel]
	// A deletion that began more than deletionTimeout ago counts as finished, because the deleting node has crashed or
	// its final notice was lost.
	return ok && time.Since(startedAt) < deletionTimeout
}

// waitForNotices waits until this node has processed all pending notices from other nodes about used and deleted
// queues. A notice is pending if the NATS server received it before the call.
func (u *usageTracker) waitForNotices() error {
	err := u.cfg.Broker.ControlConn.FlushTimeout(stream.APITimeout)
	for err == nil {
		// The error of Pending is ignored, because Delivered returns an error in the same cases.
		pendingCount, _, _ := u.noticeSub.Pending()
		deliveredCount, subErr := u.noticeSub.Delivered()
		if pendingCount == 0 && u.handledNoticeCount.Load() >= deliveredCount || subErr != nil {
			return subErr
		}
		u.cfg.Streams.Sleep(100 * time.Microsecond)
	}
	return err
}

// respondToUsageRequests replies to other nodes that ask whether a queue is in use, until the bridge stops.
func (u *usageTracker) respondToUsageRequests() {
	for {
		select {
		case m := <-u.usageRequests:
			_ = m.Respond([]byte("here")) // This fails only if NATS is unavailable.
		case <-u.cfg.Streams.Lifetime().Done():
			u.unsubscribe()
			return
		}
	}
}

// unsubscribe ends the NATS subscriptions. That fails only if the connection is closed, which has ended them too.
func (u *usageTracker) unsubscribe() {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, sub := range u.usageSubs {
		_ = sub.Unsubscribe()
	}
	_ = u.noticeSub.Unsubscribe()
}

// update maintains the NATS subscription that shows other nodes that this node uses the queue whose stream is st. It
// subscribes if the queue has local subscribers, and unsubscribes if it has none. It reports whether this call created
// the NATS subscription.
func (u *usageTracker) update(st *stream.Stream) (didSubscribe bool, err error) {
	for {
		u.mu.Lock()
		isQueueUnused := st.PublishWindow.IsUnused()
		sub := u.usageSubs[st]
		if isQueueUnused {
			delete(u.usageSubs, st)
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
		sub, err := u.cfg.Broker.ControlConn.ChanSubscribe(usageSubjectPrefix+st.Name, u.usageRequests)
		if err != nil {
			return didSubscribe, err
		}
		didSubscribe = true
		u.mu.Lock()
		if u.usageSubs[st] == nil {
			u.usageSubs[st], sub = sub, nil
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
func (u *usageTracker) isInUse(st *stream.Stream, onlyIfEmpty bool, timeout time.Duration) bool {
	if !onlyIfEmpty {
		// No node subscribes to the subject that ends in "nobody", so any subscriber to it must be using a wildcard.
		hasWildcardSubscriber, err := u.cfg.Streams.HasSubscribers(usageSubjectPrefix + "nobody")
		if err != nil {
			return true
		}
		if !hasWildcardSubscriber {
			hasSubscribers, err := u.cfg.Streams.HasSubscribers(usageSubjectPrefix + st.Name)
			return hasSubscribers || err != nil
		}
	}
	_, err := u.cfg.Broker.ControlConn.Request(usageSubjectPrefix+st.Name, nil, timeout)
	return !errors.Is(err, nats.ErrNoResponders) && !errors.Is(err, nats.ErrTimeout)
}

// announceCreated tells the other nodes about a new queue, for their wildcard subscribers. It does not block.
func (u *usageTracker) announceCreated(info *jetstream.StreamInfo) error {
	payload, err := json.Marshal(jetstream.StreamInfo{Config: info.Config, Created: info.Created})
	if err != nil {
		return err
	}
	return u.publishNotice(noticeQueueCreated, string(payload))
}

// announceUse tells the other nodes that this node has used the channel's queue until now. It does not block.
func (u *usageTracker) announceUse(channel string) error {
	return u.publishNotice(noticeQueueUsed, channel)
}

// announceDeleting tells the other nodes that this node is about to delete the channel's queue. It waits for NATS.
func (u *usageTracker) announceDeleting(channel string) error {
	return u.publishNoticeAndFlush(noticeQueueDeleting, channel)
}

// announceDeleted tells the other nodes that the deletion has finished or was abandoned. It waits for NATS.
func (u *usageTracker) announceDeleted(channel string) error {
	return u.publishNoticeAndFlush(noticeQueueDeleted, channel)
}

// publishNotice sends a notice to the other nodes. Except for noticeQueueCreated, the payload is the queue's channel.
func (u *usageTracker) publishNotice(noticeKind, payload string) error {
	return u.cfg.Broker.ControlConn.PublishMsg(&nats.Msg{Subject: noticeSubjectPrefix + noticeKind, Header: nats.Header{senderNodeHeader: {u.nodeID}}, Data: []byte(payload)})
}

// publishNoticeAndFlush sends a notice and waits until the server has received it.
func (u *usageTracker) publishNoticeAndFlush(noticeKind, channel string) error {
	if err := u.publishNotice(noticeKind, channel); err != nil {
		return err
	}
	return u.cfg.Streams.FlushControlConn()
}
