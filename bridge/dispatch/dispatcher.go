package dispatch

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/router/selector"
)

const (
	// requestTimeout limits a request to JetStream or to a dispatcher.
	requestTimeout = 3 * time.Second
	// lingerTime is how long a dispatcher keeps its window after the last consumer has left.
	lingerTime = 5 * time.Second
	// consumerTimeout is the silence after which a consumer's node counts as dead. A node that is alone adds
	// idleHeartbeatInterval.
	consumerTimeout = 15 * time.Second
	// A new dispatcher waits for the existing subscriptions to join, so that the first of them does not get all groups.
	// It waits up to maxStartDelay for those of its own node, and remoteStartDelay for those of other nodes.
	maxStartDelay, remoteStartDelay = time.Second, 250 * time.Millisecond
	// tickInterval is how often a dispatcher checks its timeouts. An idle dispatcher on a node that is alone does that
	// when its pull expires, which saves waking up. It sleeps for at most idleTickInterval, in case the pull is lost.
	tickInterval, idleTickInterval = time.Second, pullExpiry + 500*time.Millisecond
	// pollInterval is how often a dispatcher checks a condition that no event announces.
	pollInterval = 100 * time.Millisecond
	// maxPendingRequeues is the capacity of dispatcher.requeues. If that channel is full, later messages may overtake
	// requeued ones.
	maxPendingRequeues = 2_048
)

// The reasons why a dispatcher stops. After errNotRenewed or errConsumerGone, other clients may hold the dispatcher's
// messages, and a nack would take the messages away from those clients.
var (
	errUnused       = errors.New("the queue has no consumers")
	errLeaseLost    = errors.New("the lease has expired")
	errNotRenewed   = errors.New("the messages in the window were not renewed in time")
	errConsumerGone = errors.New("the JetStream consumer was deleted")
)

// dispatcher serves one queue. One goroutine uses all its fields. Anything that takes long runs in another goroutine
// (see runAsync), which sends the result back as a task.
type dispatcher struct {
	*chooser
	window
	setAsideState
	node  *Node
	queue *queue
	conn  *broker.Conn
	info  *jetstream.ConsumerInfo // as of the start
	lease Lease

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	subs   []*nats.Subscription
	tasks  chan func()
	// requeues receives the requests of Node.NotifyRequeue. The connection fills it directly, so a request is there
	// before the messages that it announces arrive.
	requeues chan *nats.Msg
	poll     <-chan time.Time // not nil if the loop should run again soon
	err      error            // not nil if the dispatcher must stop

	maxPriority                 int
	startedAt, usedAt, tickedAt time.Time
	hasStartedServing           bool
}

func newDispatcher(q *queue) (*dispatcher, error) {
	n := q.node
	ctx, cancel := context.WithTimeout(n.ctx, requestTimeout)
	defer cancel()
	lease, err := n.acquireLease(ctx, q.key)
	if err != nil {
		return nil, err
	}
	d := &dispatcher{chooser: newChooser(), node: n, queue: q, conn: n.cfg.Broker.ControlConn, lease: lease, tasks: make(chan func(), 256)}
	d.info, err = d.fetchInfo(ctx)
	if err != nil {
		lease.Release()
		return nil, err
	}
	d.startedAt, d.usedAt, d.tickedAt = time.Now(), time.Now(), time.Now()
	d.ctx, d.cancel = context.WithCancel(n.ctx)
	d.initWindow()
	for subject, handler := range map[string]nats.MsgHandler{
		q.requestSubject: d.decodeRequest, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED." + q.key: d.decodeRemoval,
	} {
		sub, _ := d.conn.Subscribe(subject, handler) // This fails only if the connection is closed.
		d.subs = append(d.subs, sub)
	}
	d.requeues = make(chan *nats.Msg, maxPendingRequeues)
	sub, _ := d.conn.ChanSubscribe(requeueSubjectPrefix+q.key, d.requeues) // So does this.
	d.subs = append(d.subs, sub)
	return d, nil
}

func (d *dispatcher) fetchInfo(ctx context.Context) (*jetstream.ConsumerInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	stream, name, _ := strings.Cut(d.queue.key, ".")
	c, err := d.node.cfg.Broker.JS.Consumer(ctx, stream, name)
	if err != nil {
		return nil, err
	}
	return c.CachedInfo(), nil
}

// isConsumerGone reports whether JetStream says that the consumer was deleted or recreated.
func (d *dispatcher) isConsumerGone() bool {
	info, err := d.fetchInfo(d.ctx)
	return err == nil && !info.Created.Equal(d.info.Created) || errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrStreamNotFound)
}

// post runs task on the dispatcher's goroutine, unless the dispatcher stops first.
func (d *dispatcher) post(task func()) {
	select {
	case d.tasks <- task:
	case <-d.ctx.Done():
	}
}

// runAsync calls work in a new goroutine, and posts the task that it returns.
func (d *dispatcher) runAsync(timeout time.Duration, work func(context.Context) (task func())) {
	d.wg.Go(func() {
		ctx, cancel := context.WithTimeout(d.ctx, timeout)
		defer cancel()
		d.post(work(ctx))
	})
}

func (d *dispatcher) pollSoon() {
	if d.poll == nil {
		d.poll = time.After(pollInterval)
	}
}

func (d *dispatcher) run() {
	defer d.stop()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for d.now = time.Now(); d.err == nil; {
		d.checkSelectors()
		d.findMissing()
		if d.mayServe() {
			d.serve()
		}
		d.fillWindow()
		d.recall()
		timer.Reset(d.tickedAt.Add(d.maxTickInterval()).Sub(d.now))
		var task func()
		select {
		case m := <-d.deliveries:
			task = func() { d.receive(m) }
		case m := <-d.requeues:
			task = func() { d.handleRequeue(m) }
		case task = <-d.tasks:
		case <-timer.C:
			task = func() {}
		case <-d.poll:
			d.poll, task = nil, func() {}
		case <-d.ctx.Done():
			task = func() { d.err = d.ctx.Err() }
		}
		// If the process was suspended, even the messages that it has not read yet may be overdue.
		previous := d.now
		d.now = time.Now()
		if d.now.Sub(previous) > d.ackWait/2 || len(d.waiting) > 0 && d.now.Sub(d.renewedAt) > d.ackWait*2/3 {
			d.err = errNotRenewed
			return
		}
		task()
		if d.err == nil && d.now.Sub(d.tickedAt) >= min(tickInterval, d.ackWait/8) {
			d.tick()
		}
		for range len(d.tasks) {
			(<-d.tasks)()
		}
		d.receiveBuffered()
		d.handleFlushes()
		if !d.lease.IsValid() {
			d.err = cmp.Or(d.err, errLeaseLost)
		}
	}
}

// maxTickInterval returns how long after a tick the dispatcher wakes up for the next one.
func (d *dispatcher) maxTickInterval() time.Duration {
	isIdle := len(d.consumers) > 0 && d.pullCount > 0 && len(d.waiting)+len(d.records)+len(d.setAsideBatches) == 0
	if isIdle && d.node.isAlone() {
		return min(idleTickInterval, d.ackWait/8)
	}
	return min(tickInterval, d.ackWait/8)
}

func (d *dispatcher) tick() {
	d.tickedAt = d.now
	timeout := consumerTimeout
	if d.node.isAlone() {
		timeout += idleHeartbeatInterval
	}
	for id, k := range d.consumers {
		d.usedAt = d.now
		if d.now.Sub(k.lastRequestAt) > timeout {
			d.leave(id)
		}
	}
	// Only this dispatcher can recall the messages that it has set aside.
	if d.isUnused() && d.pullCount == 0 && d.setAsideCount == 0 {
		d.err = errUnused
	}
	d.maintainWindow()
}

// isUnused reports whether the queue has had no consumers for lingerTime.
func (d *dispatcher) isUnused() bool {
	return len(d.consumers) == 0 && d.now.Sub(d.usedAt) > lingerTime
}

// stop requeues the window and releases the lease.
func (d *dispatcher) stop() {
	d.cancel()
	for _, sub := range d.subs {
		_ = sub.Unsubscribe() // This fails only if the connection is closed.
	}
	d.wg.Wait()
	d.closeWindow()
	d.lease.Release()
}

// mayServe reports whether the dispatcher knows enough about consumers and messages to choose correctly.
func (d *dispatcher) mayServe() bool {
	if !d.hasStartedServing {
		d.node.mu.Lock()
		memberCount, isShared := len(d.queue.members), d.node.cfg.Broker.IsShared() || !d.queue.usedElsewhereAt.IsZero()
		d.node.mu.Unlock()
		age := d.now.Sub(d.startedAt)
		d.hasStartedServing = age > maxStartDelay || len(d.consumers) >= memberCount && (!isShared || age > remoteStartDelay)
		if !d.hasStartedServing {
			d.pollSoon()
		}
	}
	return d.hasStartedServing && !d.needsScan() && (d.maxPriority == 0 || !d.isFilling)
}

func (d *dispatcher) serve() {
	count := uint64(0)
	for k, e, m := d.next(); k != nil; k, e, m = d.next() {
		count++
		k.filter.addRecallCredit(e)
		err := d.conn.PublishMsg(&nats.Msg{Subject: k.inbox, Reply: encodeDelivery(k, e, m), Header: m.Header, Data: m.Data})
		// After any other error, the link notices the gap in its deliveries.
		if errors.Is(err, broker.ErrTooLarge) {
			d.node.cfg.Logger.Warn("cannot dispatch a message that exceeds max_payload", "stream", d.info.Stream, "seq", e.sequence)
			d.forget(d.records[e.sequence])
			d.node.cfg.Nack(m.Reply, d.ackWait)
			d.node.publish(k.inbox, "", response{SentCount: k.sentCount}) // The link joins again to regain its credit.
		}
	}
	d.node.dispatchedCount.Add(count)
}

// checkSelectors evaluates the filters for new messages. A user whose selectors have used up their share of the time
// gets a separate goroutine, so that those selectors delay only that user's consumers.
func (d *dispatcher) checkSelectors() {
	for f, entries := d.takeUnchecked(); f != nil; f, entries = d.takeUnchecked() {
		account := d.openAccount(f)
		var matches []*entry
		rest := entries
		checkNext := func() {
			if m := rest[0].content.Load(); m != nil && f.match(m) {
				matches = append(matches, rest[0])
			}
			rest = rest[1:]
		}
		for len(rest) > 0 && account.TryRun(checkNext) {
		}
		if len(rest) == 0 {
			account.Close()
			d.setMatches(f, matches)
			continue
		}
		d.markSlow(f)
		filter := f
		d.wg.Go(func() {
			defer account.Close()
			for len(rest) > 0 && !filter.isClosed.Load() && account.Run(d.ctx.Done(), func() {}, checkNext) {
			}
			d.post(func() { d.setMatches(filter, matches) })
		})
	}
}

// openAccount returns the account that is charged for f. All clients without a login share one.
func (d *dispatcher) openAccount(f *filter) *share.Account {
	return d.node.cfg.Scheduler.Open(cmp.Or(f.user, "\x00"))
}

func (d *dispatcher) decodeRequest(m *nats.Msg) {
	var r request
	if json.Unmarshal(m.Data, &r) == nil {
		d.post(func() { d.handleRequest(m, &r) })
	}
}

// receiveRequeues must be called before a message or a request is handled.
func (d *dispatcher) receiveRequeues() {
	for range len(d.requeues) {
		d.handleRequeue(<-d.requeues)
	}
}

func (d *dispatcher) handleRequeue(m *nats.Msg) {
	var ackSubjects []string
	_ = json.Unmarshal(m.Data, &ackSubjects) // An invalid request announces nothing.
	for _, ackSubject := range ackSubjects {
		info, _ := message.ParseAckSubject(ackSubject)
		d.markRequeued(info.Sequence, ackSubject)
	}
	d.nextEvictionAt = d.now
}

func (d *dispatcher) handleRequest(m *nats.Msg, r *request) {
	d.receiveRequeues()
	d.countUnacked(r.Held...)
	k := d.consumers[r.Consumer]
	switch {
	case d.err != nil && r.Kind == kindJoin: // The link joins the next dispatcher.
	case r.Kind == kindStatus:
		d.node.publish(m.Reply, "", d.status())
	case r.Kind == kindFlush:
		d.flushes = append(d.flushes, flushRequest{m.Reply, r.Duration})
	case r.Kind == kindPostponed:
		d.forgetPostponed(r.Held)
	case r.Kind == kindJoin && r.Options != nil:
		d.handleJoin(k, m.Reply, r)
	case k == nil || k.inbox != m.Reply:
		if r.Kind == kindCredit || r.Kind == kindReport {
			d.node.publish(m.Reply, "", response{MustRejoin: true})
		}
	case r.Kind == kindStop:
		d.requeueUnreceived(k, r.Received)
	case r.Kind == kindLeave:
		d.requeueUnreceived(k, r.Received)
		d.setHeld(k, r.Received, r.Held)
		d.leave(r.Consumer)
		d.usedAt = d.now
	default:
		d.updateConsumer(k, r)
	}
}

func (d *dispatcher) updateConsumer(k *consumer, r *request) {
	k.countLimit, k.byteLimit, k.lastRequestAt = r.CountLimit, r.ByteLimit, d.now
	d.schedule(k)
	if r.Kind != kindCredit {
		d.setHeld(k, r.Received, r.Held)
		d.node.publish(k.inbox, "", response{SentCount: k.sentCount})
	}
}

func (d *dispatcher) requeueUnreceived(k *consumer, receivedCount uint64) {
	for _, r := range d.takeBack(k, receivedCount) {
		d.requeue(r.ackSubject, r.unseenCount)
	}
}

// handleJoin handles a join. k is nil for a new consumer.
func (d *dispatcher) handleJoin(k *consumer, inbox string, r *request) {
	f, err := newFilter(r.Options)
	if err != nil {
		d.node.cfg.Logger.Warn("ignoring a consumer whose selector this node cannot parse", "stream", d.info.Stream, "err", err)
		return
	}
	// A queue without consumers may have expired, and this consumer may belong to a new queue with the same name.
	if len(d.consumers) == 0 && len(d.waiting)+d.setAsideCount > 0 && d.isConsumerGone() {
		d.err = errConsumerGone
		return
	}
	if k != nil {
		d.requeueUnreceived(k, r.Received)
		if k.filter.key != f.key {
			d.leave(r.Consumer)
			k = nil
		}
	}
	if k == nil {
		k = &consumer{user: r.Options.User, priority: r.Options.Priority, isExclusive: r.Options.IsExclusive, sentCount: r.Received}
		d.join(r.Consumer, k, f, r.Held)
	}
	k.inbox = inbox
	d.updateConsumer(k, r)
	if r.Options.MaxPriority > d.maxPriority {
		d.maxPriority = r.Options.MaxPriority
		d.requeueWindow() // The messages get their new ranks when they return.
	}
}

func newFilter(o *Options) (*filter, error) {
	s, err := selector.Parse(o.Selector)
	if err != nil || s == nil && o.Hidden == "" {
		return &filter{}, err
	}
	f := &filter{key: fmt.Sprintf("%q %q %q", o.User, o.Selector, o.Hidden), user: o.User}
	f.header, f.value = s.Equality()
	f.match = func(m *content) bool { return !message.IsHidden(m.Header, o.Hidden) && s.Match(m.headers) }
	return f, nil
}

func (d *dispatcher) status() Status {
	var backlogStart uint64
	d.forEachList(func(list *entryHeap) {
		for _, e := range *list {
			if !e.isRemoved() && (backlogStart == 0 || e.sequence < backlogStart) {
				backlogStart = e.sequence
			}
		}
	})
	return Status{
		IsDispatched: true, IsExclusive: d.active != nil, MaxPriority: d.maxPriority, Consumers: len(d.consumers),
		Groups: len(d.groups), Waiting: len(d.waiting), SetAside: d.setAsideCount, BacklogStart: backlogStart, Node: d.node.cfg.Name,
	}
}
