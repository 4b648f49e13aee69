package messaging_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
)

// maxDeliveries is the setting queues.max_deliveries.
const maxDeliveries = 3

// queue is the model: the expected state of one queue, and the rules for its deliveries.
type queue struct {
	window     int // queues.dispatch_window
	maxReturns int // queues.max_returns
	// isDispatched is set at the first delivery that needs the dispatcher. Until then, subscriptions may still pull
	// from JetStream.
	isDispatched, needsDispatcher bool

	waiting     []*message
	deadLetters map[string]string // the reason for each body
	consumers   []*consumer
	active      *consumer            // the active exclusive consumer, or nil
	owners      map[string]*consumer // by group

	lastSeq, lastSeqBeforeStep int

	// seenSeq is the highest seq delivered before the current step. See message.visibleAtSeq.
	seenSeq, maxDeliveredSeq int
	// releasedGroups holds the groups that were closed or lost their owner in the current step.
	releasedGroups map[string]bool

	count func(event string)
}

// message is the expected state of one message.
type message struct {
	body        string
	seq         int // the position in the queue, from 1
	color       string
	size        int // -1 if the header is missing
	group       string
	closesGroup bool
	// A message can take the priority of the waiting messages of its group, so the model may only know a range.
	minPriority, maxPriority int

	wasDelivered bool
	// mayBeFlagged is set if the message may have been on its way to a consumer that never received it.
	mayBeFlagged bool
	failures     map[int]int // by node, because each node counts separately
	returns      int         // the lost connections that count towards queues.max_returns
	// These are the headers x-seq and x-delivery-count of the last delivery.
	storedSeq     string
	deliveryCount int
	// isAway is set if the message was nacked with a delay or may have been set aside. Any other message may pass it.
	isAway bool
	// wasPlain is set if the message was sent or requeued before the queue was dispatched. A plain queue redelivers in
	// the order of the requeues.
	wasPlain bool
	// The dispatcher is certain to have seen this message after delivering the message whose seq is visibleAtSeq.
	visibleAtSeq int
	// returning is not nil during the step that requeues the message.
	returning *requeue
}

// requeue describes how messages return to the queue. They return one by one, while the dispatcher keeps working.
type requeue struct {
	nackedBy *consumer // nil if the consumer left
	// isRacing is set if the consumer left while messages were being delivered. Those deliveries may have come first.
	isRacing bool
	// keepsOrder reports whether the consumer that left kept all others from receiving the message's successors.
	keepsOrder func(m, successor *message) bool
}

// consumer is the expected state of one subscription.
type consumer struct {
	name        string
	node        int
	selector    selector
	ackMode     string
	prefetch    int
	priority    int
	isExclusive bool

	unacked  []*message // in delivery order
	received int
	// hasAnnouncedRoom is set if the dispatcher has certainly heard of the consumer's first prefetch. An ACK makes
	// room, but the dispatcher learns of that after an unknown delay. A NACK withdraws the room for a moment.
	hasAnnouncedRoom bool
	hasNacked        bool
}

func (m *message) String() string {
	return fmt.Sprintf("%s{seq %d, color %q, size %d, group %q, closes %t, priority %d-%d, delivered %t, away %t}",
		m.body, m.seq, m.color, m.size, m.group, m.closesGroup, m.minPriority, m.maxPriority, m.wasDelivered, m.isAway)
}

func (c *consumer) hasRoom() bool { return c.ackMode == "auto" || len(c.unacked) < c.prefetch }

// hasKnownRoom reports whether the dispatcher certainly knows that c has room.
func (c *consumer) hasKnownRoom() bool { return c.hasAnnouncedRoom && c.received < c.prefetch }

// store adds a message to the end of the queue.
func (q *queue) store(m *message) {
	q.lastSeq++
	m.seq, m.failures = q.lastSeq, map[int]int{}
	m.wasPlain, m.mayBeFlagged, m.visibleAtSeq = !q.isDispatched, !q.isDispatched, m.seq
	q.waiting = append(q.waiting, m)
}

// requeue puts a message back. It reaches the dispatcher before the next message that is stored.
func (q *queue) requeue(m *message, r *requeue) {
	m.wasPlain, m.returning, m.visibleAtSeq = !q.isDispatched, r, q.lastSeq+1
	q.waiting = append(q.waiting, m)
}

func (q *queue) subscribe(c *consumer) {
	q.consumers = append(q.consumers, c)
	q.needsDispatcher = q.needsDispatcher || c.selector.text != "" || c.priority != 0 || c.isExclusive
	q.electActive()
}

// electActive selects the exclusive consumer with the highest priority, and prefers the one that is active already.
func (q *queue) electActive() {
	for _, c := range q.consumers {
		if c.isExclusive && (q.active == nil || c.priority > q.active.priority) {
			q.active = c
		}
	}
}

// leave removes a consumer and requeues its unacked messages. inFlight lists the messages that were sent while it left.
func (q *queue) leave(c *consumer, inFlight []*message) {
	wasActive, ownedGroups := q.active == c, q.ownedGroups(c)
	for _, group := range ownedGroups {
		delete(q.owners, group)
		q.releasedGroups[group] = true
	}
	r := &requeue{isRacing: len(inFlight) > 0, keepsOrder: func(m, successor *message) bool {
		return wasActive || m.group == successor.group && slices.Contains(ownedGroups, m.group)
	}}
	for _, m := range c.unacked {
		q.requeue(m, r)
	}
	for _, m := range inFlight {
		if c.selector.matches(m) {
			m.mayBeFlagged, m.visibleAtSeq = true, q.lastSeq+1
		}
	}
	q.consumers = slices.DeleteFunc(q.consumers, func(other *consumer) bool { return other == c })
	if wasActive {
		q.active = nil
		q.electActive()
		if q.active != nil {
			q.count("exclusive takeover")
		}
	}
}

// countLostConnection counts a lost connection against the oldest message that c holds.
func (q *queue) countLostConnection(c *consumer) {
	m := c.unacked[0]
	if m.returns++; m.returns >= q.maxReturns {
		q.deadLetters[m.body], c.unacked = "returned", c.unacked[1:]
		q.count("dead letter after too many lost connections")
	}
}

// expectInFlight prepares for a consumer that leaves while the given messages are being delivered. The server may give
// any of them to that consumer and take it back, so other messages may pass them, except within a group.
func (q *queue) expectInFlight(messages []*message) {
	r := &requeue{isRacing: true, keepsOrder: func(m, successor *message) bool {
		return m.group != "" && m.group == successor.group
	}}
	for _, m := range messages {
		m.returning = r
	}
	for _, c := range q.consumers {
		c.hasAnnouncedRoom = false
	}
}

// The kinds of acknowledgment.
const (
	ack         = "ACK"
	nack        = "NACK"
	nackDelayed = "NACK with a delay"
	reject      = "NACK with requeue:false"
	timedOut    = "ack timeout"
)

// acknowledge applies an ACK, a NACK or an ack timeout to messages that c holds.
func (q *queue) acknowledge(c *consumer, kind string, messages []*message) {
	c.unacked = slices.DeleteFunc(c.unacked, func(m *message) bool { return slices.Contains(messages, m) })
	if kind == ack {
		return
	}
	c.hasNacked, c.hasAnnouncedRoom = true, false
	r := &requeue{nackedBy: c}
	for _, m := range messages {
		m.failures[c.node]++
		switch {
		case kind == reject:
			q.deadLetters[m.body] = "rejected"
			q.count("dead letter after requeue:false")
		case m.failures[c.node] >= maxDeliveries && kind == timedOut:
			q.deadLetters[m.body] = "timeout"
			q.count("dead letter after an ack timeout")
		case m.failures[c.node] >= maxDeliveries:
			q.deadLetters[m.body] = "nack"
			q.count("dead letter after too many NACKs")
		default:
			m.isAway = kind == nackDelayed || kind == timedOut
			q.requeue(m, r)
		}
	}
}

var (
	errNotSelected = errors.New("the selector does not match")
	errNotActive   = errors.New("another consumer is the active exclusive one")
	errNotOwner    = errors.New("another consumer owns the group")
)

// checkEligible returns an error if c may not receive m, whatever its prefetch and the order are.
func (q *queue) checkEligible(c *consumer, m *message) error {
	switch owner := q.owners[m.group]; {
	case !c.selector.matches(m):
		return errNotSelected
	case q.active != nil && q.active != c:
		return errNotActive
	case owner != nil && owner != c:
		return errNotOwner
	}
	return nil
}

// checkDelivery returns an error if c may not receive m now.
func (q *queue) checkDelivery(c *consumer, m *message, isFlagged bool) error {
	switch {
	case !slices.Contains(q.waiting, m):
		return errors.New("the message is not waiting in the queue")
	case !c.hasRoom():
		return errors.New("the consumer has reached its prefetch")
	case m.wasDelivered && !isFlagged, isFlagged && !m.wasDelivered && !m.mayBeFlagged:
		return fmt.Errorf("redelivered is %t", isFlagged)
	}
	if err := q.checkEligible(c, m); err != nil {
		return err
	}
	for _, other := range q.waiting {
		if other != m && q.checkEligible(c, other) == nil && q.mustPrecede(other, m, c) {
			return fmt.Errorf("%v must come first", other)
		}
	}
	for _, other := range q.consumers {
		if other.priority > c.priority && other.hasKnownRoom() && q.checkEligible(other, m) == nil {
			return fmt.Errorf("%s has a higher priority and has room", other.name)
		}
	}
	return nil
}

// mustPrecede reports whether c must receive first before second. Both are waiting, and c is eligible for both.
func (q *queue) mustPrecede(first, second *message, c *consumer) bool {
	switch r := first.returning; {
	case first.isAway:
		return false
	case r != nil && r.nackedBy != nil && r != second.returning && (r.nackedBy != c || second.returning != nil):
		return false // Only the consumer that nacked waits for the message, and separate NACKs take effect separately.
	case r != nil && r.nackedBy != nil && second.seq > q.lastSeqBeforeStep:
		return false // A COMMIT stores its messages before it sends its NACKs.
	case r != nil && r.isRacing && !r.keepsOrder(first, second):
		return false
	case first.group != "" && first.group == second.group:
		return first.seq < second.seq
	case first.wasPlain || q.releasedGroups[first.group]:
		return false
	case q.hasPredecessor(first, func(m *message) bool { return m.isAway }):
		return false
	case first.seq < second.seq:
		return first.minPriority >= second.maxPriority
	}
	isUnseen := func(m *message) bool { return m.visibleAtSeq > q.seenSeq }
	return first.minPriority > second.maxPriority && !isUnseen(first) && !q.hasPredecessor(first, isUnseen)
}

// hasPredecessor reports whether an earlier waiting message of m's group meets the condition.
func (q *queue) hasPredecessor(m *message, condition func(*message) bool) bool {
	return m.group != "" && slices.ContainsFunc(q.waiting, func(other *message) bool {
		return other.group == m.group && other.seq < m.seq && condition(other)
	})
}

// deliver records a delivery that checkDelivery has allowed.
func (q *queue) deliver(c *consumer, m *message) {
	q.waiting = slices.DeleteFunc(q.waiting, func(other *message) bool { return other == m })
	q.countDelivery(c, m)
	m.wasDelivered, m.isAway, m.wasPlain, m.returning = true, false, false, nil
	q.maxDeliveredSeq = max(q.maxDeliveredSeq, m.seq)
	c.received++
	if c.ackMode != "auto" {
		c.unacked = append(c.unacked, m)
	}
	switch {
	case m.closesGroup:
		delete(q.owners, m.group)
		q.releasedGroups[m.group] = true
	case m.group != "":
		q.owners[m.group] = c
	}
	q.isDispatched = q.isDispatched || q.needsDispatcher || m.group != ""
}

// countDelivery counts the rules that had an effect on a delivery.
func (q *queue) countDelivery(c *consumer, m *message) {
	olderCount, passedPriority := 0, false
	for _, other := range q.waiting {
		if other.seq < m.seq {
			olderCount++
			passedPriority = passedPriority || q.checkEligible(c, other) == nil && other.maxPriority < m.minPriority
		}
	}
	isOverlapping, passedOwner, passedConsumer := false, false, false
	for _, other := range q.consumers {
		if other != c && other.hasRoom() {
			err := q.checkEligible(other, m)
			isOverlapping = isOverlapping || err == nil && other.selector.text != c.selector.text
			passedOwner = passedOwner || errors.Is(err, errNotOwner)
			passedConsumer = passedConsumer || err == nil && other.priority < c.priority && c.hasKnownRoom()
		}
	}
	for event, occurred := range map[string]bool{
		"delivery with ack:" + c.ackMode:     true,
		"redelivery":                         m.wasDelivered,
		"delivery that fills the prefetch":   c.ackMode != "auto" && len(c.unacked)+1 == c.prefetch,
		"delivery with overlapping selector": isOverlapping,
		"delivery to the owner of a group":   passedOwner,
		"delivery that closes a group":       m.closesGroup,
		"delivery after a group has moved":   q.releasedGroups[m.group] && m.wasDelivered,
		"delivery by message priority":       passedPriority,
		"delivery by consumer priority":      passedConsumer,
		"delivery to an exclusive consumer":  q.active != nil && len(q.consumers) > 1,
		"delivery from beyond the window":    olderCount >= q.window,
	} {
		if occurred {
			q.count(event)
		}
	}
}

// ownedGroups returns the groups that c owns.
func (q *queue) ownedGroups(c *consumer) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(q.owners)), func(group string) bool { return q.owners[group] != c })
}

// isWanted reports whether any consumer is eligible for m.
func (q *queue) isWanted(m *message) bool {
	return slices.ContainsFunc(q.consumers, func(c *consumer) bool { return q.checkEligible(c, m) == nil })
}

// markSetAside marks the messages that the dispatcher may set aside, because they are unwanted and its window is full.
func (q *queue) markSetAside() {
	if len(q.waiting) < q.window {
		return
	}
	for _, m := range q.waiting {
		m.isAway = m.isAway || !q.isWanted(m)
	}
}

// nextDelivery returns a delivery that the server still has to make, or nil if there is none.
func (q *queue) nextDelivery() (*consumer, *message) {
	for _, c := range q.consumers {
		if !c.hasRoom() {
			continue
		}
		if i := slices.IndexFunc(q.waiting, func(m *message) bool { return q.checkEligible(c, m) == nil }); i >= 0 {
			return c, q.waiting[i]
		}
	}
	return nil, nil
}

// endStep is called when all deliveries of a step have arrived.
func (q *queue) endStep() {
	q.seenSeq, q.lastSeqBeforeStep = q.maxDeliveredSeq, q.lastSeq
	clear(q.releasedGroups)
	for _, m := range q.waiting {
		m.returning = nil
	}
	for _, c := range q.consumers {
		c.hasAnnouncedRoom = q.isDispatched && !c.hasNacked
	}
	if len(q.consumers) > 0 && slices.ContainsFunc(q.waiting, func(m *message) bool { return !q.isWanted(m) }) {
		q.count("step with an unmatched message")
	}
}
