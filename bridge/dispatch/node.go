package dispatch

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
)

const (
	// heartbeatInterval is how often links report to their dispatcher, and nodes to each other.
	heartbeatInterval = 2 * time.Second
	// idleHeartbeatInterval replaces heartbeatInterval for a Link that has nothing to report, if its node is alone.
	idleHeartbeatInterval = 30 * time.Second
	// maxMissedHeartbeats is the number of silent intervals after which a Link joins again.
	maxMissedHeartbeats = 4
	// retryDelay is the delay after a failed attempt to take the lease, to start, or to pull.
	retryDelay = 500 * time.Millisecond
	// maxQueuesPerMessage and maxAcksPerRequest keep notices and requests within the server's max_payload.
	maxQueuesPerMessage, maxAcksPerRequest = 500, 1_000
	// maxUnseenMessages limits the messages for which a node remembers deliveries that did not reach a client.
	maxUnseenMessages = 100_000

	subjectPrefix = "_natstomp.dispatch."
	noticeSubject = subjectPrefix + "notice"
	// requestSubjectPrefix is followed by a queue's key. The payload is a request.
	requestSubjectPrefix = subjectPrefix + "queue."
	// requeueSubjectPrefix is followed by a queue's key. The payload is a JSON array of ack subjects.
	requeueSubjectPrefix = subjectPrefix + "requeue."
)

// Lease is the right to dispatch one queue.
type Lease interface {
	// IsValid reports whether no other node can hold the lease.
	IsValid() bool
	// Release gives the lease up.
	Release()
}

// soleLease is the Lease of a node that is alone. It needs no renewal.
type soleLease struct{ node *Node }

func (l soleLease) IsValid() bool { return l.node.isAlone() }
func (soleLease) Release()        {}

// Config configures a Node. All fields are required except Scheduler and Defaults.
type Config struct {
	Broker *broker.Broker
	Logger *slog.Logger
	// Name identifies this node to operators.
	Name string
	// Window limits the waiting messages of one queue, and MaxBytes the memory of all dispatchers of the node.
	Window, MaxBytes int
	// Scheduler limits the time that each user's selectors take.
	Scheduler *share.Scheduler
	// Defaults are the headers that selectors and priorities see if a message lacks them.
	Defaults *message.DefaultHeaders
	// AcquireLease returns an error if another node holds the lease with that name.
	AcquireLease func(ctx context.Context, name string) (Lease, error)
	// Scan calls handle for up to limit stored messages from firstSeq to lastSeq that match one of the filters.
	Scan func(ctx context.Context, stream string, filters []string, firstSeq, lastSeq uint64, limit int, handle func(m *nats.Msg, seq uint64)) error
	// Nack makes JetStream redeliver a message after delay, which may be 0. It must not block.
	Nack func(ackSubject string, delay time.Duration)
	// Postpone reports whether a message is not due yet. If so, it makes JetStream redeliver the message on time.
	Postpone func(*nats.Msg, *message.DeliveryInfo) (isPostponed bool)
	// PendingRetries returns the sequences that this node's clients have nacked with a delay, and that are not due yet.
	// createdAt tells the JetStream consumer from an earlier one of the same name.
	PendingRetries func(stream, consumer string, createdAt time.Time) []uint64
}

// Node runs the dispatchers of one natstomp node. Its methods are safe for concurrent use.
type Node struct {
	cfg       Config
	id        string
	ctx       context.Context
	cancel    context.CancelFunc
	wg        sync.WaitGroup
	noticeSub *nats.Subscription

	hasSeenPeer                    atomic.Bool // another node has sent a notice
	dispatcherCount, bytes         atomic.Int64
	dispatchedCount, setAsideCount atomic.Uint64

	mu           sync.Mutex
	queues       map[string]*queue    // by key; those that have members or are dispatched
	unseenCounts map[messageID]uint64 // see entry.unseenCount; for messages that this node has requeued
	debtEnds     map[string]time.Time // by user; see chargeUser
}

type messageID struct {
	stream, consumer string
	sequence         uint64
	storedAtNanos    int64
}

func newMessageID(info *message.DeliveryInfo) messageID {
	return messageID{info.Stream, info.Consumer, info.Sequence, info.StoredAt.UnixNano()}
}

// queue is a node's view of one JetStream consumer.
type queue struct {
	node                *Node
	key, requestSubject string
	isDispatched        atomic.Bool
	dispatcherID        atomic.Pointer[string] // of the latest dispatcher on any node
	changed             chan struct{}

	// Guarded by Node.mu.
	members                                map[*Member]struct{}
	ownDispatcherID                        string
	usedElsewhereAt, dispatchedElsewhereAt time.Time // when another node last reported that it uses or dispatches the queue
}

// notice tells the other nodes which queues this node uses in dispatched mode.
type notice struct {
	Node string `json:"node"`
	// Queues maps a queue's key to the ID of its dispatcher. The ID is "" unless the dispatcher runs on the sending
	// node.
	Queues map[string]string `json:"queues,omitempty"`
	// Stopped is the key of a queue whose dispatcher has stopped.
	Stopped string `json:"stopped,omitempty"`
	// IsNew asks the other nodes for their notices.
	IsNew bool `json:"new,omitempty"`
	// Postponed is the key of a queue whose dispatcher asks all nodes for the messages that they have postponed since
	// CreatedAt, when the JetStream consumer was created.
	Postponed string    `json:"postponed,omitempty"`
	CreatedAt time.Time `json:"created_at,omitzero"`
	// Unseen maps ack subjects to the counts for SetUnseenCount.
	Unseen map[string]uint64 `json:"unseen,omitempty"`
}

// New returns a Node. Call Start before using it.
func New(cfg Config) *Node {
	n := &Node{cfg: cfg, id: rand.Text(), queues: map[string]*queue{}, unseenCounts: map[messageID]uint64{}, debtEnds: map[string]time.Time{}}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	return n
}

// Start begins to exchange notices with the other nodes.
func (n *Node) Start() (err error) {
	n.noticeSub, err = n.cfg.Broker.ControlConn.Subscribe(noticeSubject, n.handleNotice)
	if err != nil {
		return fmt.Errorf("subscribing to %s: %w", noticeSubject, err)
	}
	n.publish(noticeSubject, "", notice{Node: n.id, IsNew: true})
	n.wg.Go(func() {
		for sleep(n.ctx, heartbeatInterval, nil) {
			n.announceQueues()
			n.mu.Lock()
			maps.DeleteFunc(n.debtEnds, func(_ string, at time.Time) bool { return time.Since(at) > 0 })
			n.mu.Unlock()
		}
	})
	return nil
}

// Stop stops the dispatchers, which requeue their windows, and waits for them.
func (n *Node) Stop() {
	_ = n.noticeSub.Unsubscribe() // This fails only if there is no subscription.
	n.mu.Lock()
	n.cancel()
	n.mu.Unlock()
	n.wg.Wait()
}

// isAlone reports whether this is a single node, and no other node has used its embedded server as external NATS.
func (n *Node) isAlone() bool { return !n.cfg.Broker.IsShared() && !n.hasSeenPeer.Load() }

func (n *Node) acquireLease(ctx context.Context, name string) (Lease, error) {
	if n.isAlone() {
		return soleLease{n}, nil
	}
	return n.cfg.AcquireLease(ctx, name)
}

// sleep waits for d or a value from wake. It returns false if ctx is done.
func sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(d):
	case <-wake:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// publish sends v as JSON. It ignores errors, because heartbeats and timeouts make up for any lost message.
func (n *Node) publish(subject, reply string, v any) {
	data, _ := json.Marshal(v)
	_ = n.cfg.Broker.ControlConn.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: data})
}

func (n *Node) announceQueues() {
	var notices []notice
	n.mu.Lock()
	for key, q := range n.queues {
		if q.isDispatched.Load() && (len(q.members) > 0 || q.ownDispatcherID != "") {
			if len(notices) == 0 || len(notices[len(notices)-1].Queues) == maxQueuesPerMessage {
				notices = append(notices, notice{Node: n.id, Queues: map[string]string{}})
			}
			notices[len(notices)-1].Queues[key] = q.ownDispatcherID
		}
	}
	n.mu.Unlock()
	for _, notice := range notices {
		n.publish(noticeSubject, "", notice)
	}
}

func (n *Node) handleNotice(m *nats.Msg) {
	var received notice
	if json.Unmarshal(m.Data, &received) != nil || received.Node == n.id {
		return
	}
	for ackSubject, count := range received.Unseen {
		n.SetUnseenCount(ackSubject, count)
	}
	if received.Node != "" {
		n.hasSeenPeer.Store(true)
	}
	if received.IsNew {
		n.announceQueues()
	}
	if received.Postponed != "" {
		n.reportPostponed(received.Postponed, received.CreatedAt)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for key, dispatcherID := range received.Queues {
		q := n.findQueue(key)
		q.usedElsewhereAt = time.Now()
		if dispatcherID != "" {
			q.dispatchedElsewhereAt = time.Now()
			q.setDispatcherID(dispatcherID)
		}
		q.enable()
	}
	if q := n.queues[received.Stopped]; q != nil {
		q.dispatchedElsewhereAt = time.Time{}
		q.wake()
	}
}

// findQueue returns the queue with the given key, which it creates if necessary. The caller holds n.mu.
func (n *Node) findQueue(key string) *queue {
	if n.queues[key] == nil {
		n.queues[key] = &queue{
			node: n, key: key, requestSubject: requestSubjectPrefix + key, members: map[*Member]struct{}{}, changed: make(chan struct{}, 1),
		}
	}
	return n.queues[key]
}

// IsDispatched reports whether the subscriptions of a JetStream consumer, on any node, use a dispatcher.
func (n *Node) IsDispatched(stream, consumer string) bool {
	return n.dispatchedQueue(stream, consumer) != nil
}

// dispatchedQueue returns nil if the consumer is not dispatched.
func (n *Node) dispatchedQueue(stream, consumer string) *queue {
	n.mu.Lock()
	defer n.mu.Unlock()
	if q := n.queues[stream+"."+consumer]; q != nil && q.isDispatched.Load() {
		return q
	}
	return nil
}

// wake wakes the queue's goroutine and members. The caller holds Node.mu. setDispatcherID and enable also require that
// lock.
func (q *queue) wake() {
	select {
	case q.changed <- struct{}{}:
	default:
	}
	for m := range q.members {
		m.wake()
	}
}

// hasDispatcher reports whether a dispatcher has announced itself, and has not stopped or been silent for long.
func (q *queue) hasDispatcher() bool {
	q.node.mu.Lock()
	defer q.node.mu.Unlock()
	return q.ownDispatcherID != "" || time.Since(q.dispatchedElsewhereAt) < consumerTimeout
}

func (q *queue) setDispatcherID(id string) {
	if previous := q.dispatcherID.Swap(&id); previous == nil || *previous != id {
		q.wake()
	}
}

// enable switches the queue to dispatched mode, and reports whether it was plain.
func (q *queue) enable() bool {
	if q.node.ctx.Err() != nil || q.isDispatched.Swap(true) {
		return false
	}
	q.wake()
	q.node.wg.Go(q.run)
	return true
}

// run dispatches the queue whenever this node has members and gets the lease. It returns when no node uses the queue.
func (q *queue) run() {
	n := q.node
	for {
		n.mu.Lock()
		isUnused := len(q.members) == 0 && time.Since(q.usedElsewhereAt) > 2*heartbeatInterval
		mayDispatch := len(q.members) > 0 && time.Since(q.dispatchedElsewhereAt) > heartbeatInterval+retryDelay
		if isUnused {
			delete(n.queues, q.key)
		}
		n.mu.Unlock()
		if isUnused {
			return
		}
		if mayDispatch && q.runDispatcher() && n.ctx.Err() == nil {
			continue
		}
		if !sleep(n.ctx, retryDelay, q.changed) {
			return
		}
	}
}

// runDispatcher runs a dispatcher until it stops. It returns false if none could be started.
func (q *queue) runDispatcher() bool {
	n := q.node
	d, err := newDispatcher(q)
	if err != nil {
		n.cfg.Logger.Debug("dispatcher not started", "queue", q.key, "err", err)
		return false
	}
	id := rand.Text()
	n.mu.Lock()
	q.ownDispatcherID = id
	q.setDispatcherID(id)
	n.mu.Unlock()
	n.publish(noticeSubject, "", notice{Node: n.id, Queues: map[string]string{q.key: id}})
	n.dispatcherCount.Add(1)
	n.cfg.Logger.Debug("dispatcher started", "stream", d.info.Stream, "consumer", d.info.Name)
	d.run()
	n.cfg.Logger.Debug("dispatcher stopped", "stream", d.info.Stream, "consumer", d.info.Name, "reason", d.err)
	n.dispatcherCount.Add(-1)
	n.mu.Lock()
	q.ownDispatcherID = ""
	q.wake()
	n.mu.Unlock()
	n.publish(noticeSubject, "", notice{Node: n.id, Stopped: q.key})
	return true
}

// Member is a subscription to a queue that is dispatched or may become so. Its methods are safe for concurrent use.
type Member struct {
	queue *queue
	wake  func()
}

// AddMember registers a subscription to a JetStream consumer. wake is called when the queue becomes dispatched and
// when a dispatcher starts or stops, and must not block. The caller must call Close.
func (n *Node) AddMember(stream, consumer string, wake func()) *Member {
	n.mu.Lock()
	defer n.mu.Unlock()
	m := &Member{queue: n.findQueue(stream + "." + consumer), wake: wake}
	m.queue.members[m] = struct{}{}
	if len(m.queue.members) == 1 && m.IsDispatched() {
		m.queue.wake()
	}
	return m
}

// IsDispatched reports whether the subscription must get its messages through a Link. It is false for a nil Member.
func (m *Member) IsDispatched() bool { return m != nil && m.queue.isDispatched.Load() }

// Enable switches the queue to dispatched mode on all nodes. It has no effect after Close.
func (m *Member) Enable() {
	q, n := m.queue, m.queue.node
	n.mu.Lock()
	_, isOpen := q.members[m]
	wasPlain := isOpen && q.enable()
	n.mu.Unlock()
	if wasPlain {
		n.publish(noticeSubject, "", notice{Node: n.id, Queues: map[string]string{q.key: ""}})
	}
}

// Close undoes AddMember. It does nothing for a nil Member.
func (m *Member) Close() {
	if m == nil {
		return
	}
	q := m.queue
	q.node.mu.Lock()
	defer q.node.mu.Unlock()
	delete(q.members, m)
	if len(q.members) == 0 && !q.isDispatched.Load() && q.node.queues[q.key] == q {
		delete(q.node.queues, q.key)
	}
}

// SetUnseenCount records that count deliveries of a message that is being requeued have not reached a client.
func (n *Node) SetUnseenCount(ackSubject string, count uint64) {
	info, _ := message.ParseAckSubject(ackSubject)
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.unseenCounts) >= maxUnseenMessages {
		clear(n.unseenCounts) // The forgotten messages will be flagged as redelivered, which is always allowed.
	}
	n.unseenCounts[newMessageID(&info)] = count
}

// AnnounceUnseen records on all nodes that these deliveries, which are about to be requeued, have not reached a client.
// If the notice comes too late for a node, its subscriptions flag the messages as redelivered.
func (n *Node) AnnounceUnseen(ackSubjects []string) {
	for chunk := range slices.Chunk(ackSubjects, maxAcksPerRequest) {
		counts := make(map[string]uint64, len(chunk))
		for _, ackSubject := range chunk {
			info, _ := message.ParseAckSubject(ackSubject)
			counts[ackSubject] = n.TakeUnseenCount(&info) + 1
			n.SetUnseenCount(ackSubject, counts[ackSubject])
		}
		if !n.isAlone() {
			n.publish(noticeSubject, "", notice{Node: n.id, Unseen: counts})
		}
	}
}

// TakeUnseenCount returns and forgets how many earlier deliveries of a message are known not to have reached a client.
func (n *Node) TakeUnseenCount(info *message.DeliveryInfo) uint64 {
	if info.DeliveryCount <= 1 {
		return 0
	}
	id := newMessageID(info)
	n.mu.Lock()
	defer n.mu.Unlock()
	defer delete(n.unseenCounts, id)
	return min(n.unseenCounts[id], info.DeliveryCount-1)
}

// NotifyRequeue must be called before deliveries are nacked without a delay. Their dispatchers, if any, then hold back
// later messages until the nacked messages have returned.
func (n *Node) NotifyRequeue(ackSubjects []string) {
	for len(ackSubjects) > 0 {
		info, _ := message.ParseAckSubject(ackSubjects[0])
		count, name := 1, "."+info.Stream+"."+info.Consumer+"."
		for count < min(len(ackSubjects), maxAcksPerRequest) && strings.Contains(ackSubjects[count], name) {
			count++
		}
		if q := n.dispatchedQueue(info.Stream, info.Consumer); q != nil {
			n.publish(requeueSubjectPrefix+q.key, "", ackSubjects[:count])
		}
		ackSubjects = ackSubjects[count:]
	}
}
