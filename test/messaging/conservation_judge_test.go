package messaging_test

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

const (
	autoDeleteDelay = 30 * time.Second
	// maxMoveDelay is how late an expired message may move: a minute, and queues.redelivery_delay_max after a failure.
	maxMoveDelay = 90 * time.Second
	// maxStoreDelay bounds the time between the start of a TTL and the storing of the message. At limits.queues, it
	// takes time to create the queue.
	maxStoreDelay = 250 * time.Millisecond
	// maxAckDelay is how long a native client may see a message after an ACK without a receipt.
	maxAckDelay = time.Second
	// maxOverheadBytes bounds the stored size of a dead letter without its body.
	maxOverheadBytes = 1500
)

var never = time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)

func earliest(times ...time.Time) time.Time { return slices.MinFunc(times, time.Time.Compare) }
func latest(times ...time.Time) time.Time   { return slices.MaxFunc(times, time.Time.Compare) }
func isDue(t time.Time) bool                { return !t.After(time.Now()) }

// audit judges the changes between two snapshots of the queues. Its rules come from docs/reference. It never asks the
// server for the settings of a queue, or for the reason of a deletion.
type audit struct {
	*ledger
	current map[address]storedQueue // The previous snapshot is in the ledger.
	// possible has the stays of the previous snapshot, and all that may have begun since. A message can pass through
	// several queues between two snapshots.
	possible []*stay
}

// judge takes a snapshot, and fails the test unless each change since the previous one was asked for.
func (l *ledger) judge() {
	a := &audit{ledger: l, current: l.readStreams()}
	a.noteNewQueues()
	present, arrived := a.noteArrivals()
	a.notePins()
	a.traceMessages(present, arrived)
	a.noteReturns(present)
	a.checkOperatorRequest(present)
	a.checkCopies(present)
	a.checkDeliveries()
	for _, s := range arrived {
		a.checkArrival(s)
	}
	for _, m := range l.messages {
		if s := findStay(present, m); s == nil {
			a.checkDeletion(m)
		} else if at := m.ackedAt; !at.IsZero() && (s.isDeadLetter || at.Before(l.startedAt) || isDue(at.Add(maxAckDelay))) {
			l.failf(m.id, "was acked, but is in %s", s.queue)
		}
	}
	a.checkBacklogs()
	for queue := range l.queues {
		if !a.wasDeleted(queue) {
			a.checkProgress(queue)
			continue
		}
		l.record("queue deleted", queue)
		mayBeDeleted := func(s serverSettings) bool { return !a.isTarget(s, queue) }
		if queue != l.operator.deletedQueue && !slices.ContainsFunc(l.inForce, mayBeDeleted) {
			l.failf(queue.String(), "was deleted although it is a target")
		}
	}
	l.queues, l.auditedAt, l.inForce, l.sent, l.declared = a.current, time.Now(), []serverSettings{l.settings}, nil, nil
	l.operator = operatorRequest{}
}

// checkCopies checks that no message is in two queues, and that no uncommitted message is stored.
func (a *audit) checkCopies(present []*stay) {
	for _, s := range present {
		if other := findStay(present, s.trackedMessage); other != s {
			a.failf(s.id, "is in both %s and %s", s.queue, other.queue)
		}
	}
	for _, s := range slices.Concat(present, a.topics.stays) {
		if s.isUncommitted {
			a.failf(s.id, "is stored without a COMMIT")
		}
	}
}

// checkDeliveries checks that consumers have received no message too early, too late or during a pause.
func (a *audit) checkDeliveries() {
	for len(a.deliveries) > 0 {
		d := <-a.deliveries
		m := a.messageOf(d.body)
		pausedAt, removedAt := a.current[d.queue].pausedAt, m.ackedAt
		if d.backlog != nil {
			pausedAt, removedAt = d.backlog.pausedAt, m.removedFrom[d.backlog]
		}
		switch {
		case m.isUncommitted:
			a.failf(m.id, "was delivered without a COMMIT")
		case d.at.Before(m.dueAt()):
			a.failf(m.id, "was delivered %v before it was due", m.dueAt().Sub(d.at))
		case !pausedAt.IsZero() && d.at.After(pausedAt):
			a.failf(m.id, "was delivered from the paused queue %s", d.queue)
		case !removedAt.IsZero() && d.at.After(removedAt):
			a.failf(m.id, "was delivered after it had been acked or discarded")
		case d.backlog != nil && d.backlog != m.nackedIn && slices.Contains(m.redrivenSequences, d.sequence):
			a.failf(m.id, "was redriven to %s, but delivered to %s", m.nackedIn.address, d.backlog.address)
		case m.delay > 0:
			a.record("delivered after a delay", m.id)
		}
	}
}

// noteNewQueues gives each new queue the arguments of the frame that has created it.
func (a *audit) noteNewQueues() {
	for queue, q := range a.current {
		if !q.createdAt.Equal(a.queues[queue].createdAt) {
			q.arguments = a.declared[queue]
			a.current[queue] = q
			a.record("queue created", queue, q.arguments.headers())
		}
	}
}

// noteArrivals returns all stays of the current snapshot, and the new ones among them.
func (a *audit) noteArrivals() (present, arrived []*stay) {
	for queue, q := range a.current {
		present = append(present, q.stays...)
		for _, s := range q.stays {
			if !slices.Contains(a.queues[queue].stays, s) {
				settings := a.settings
				if s.storedAt.Before(a.startedAt) {
					settings = a.inForce[0]
				}
				s.movedFrom = a.findMovedStay(s)
				a.setExpiry(settings, s)
				arrived = append(arrived, s)
			}
		}
	}
	return present, arrived
}

func (a *audit) wasDeleted(queue address) bool {
	q, existed := a.queues[queue]
	return existed && !q.createdAt.Equal(a.current[queue].createdAt)
}

// options returns the options of a queue. If the queue was recreated, the time selects the old or the new one.
func (a *audit) options(settings serverSettings, queue address, at time.Time) queueOptions {
	q, existed := a.queues[queue]
	if current, exists := a.current[queue]; !existed || exists && !at.Before(current.createdAt) {
		q = current
	}
	return settings.options(queue.name, q.arguments)
}

// isTarget reports whether another queue has had this queue as its own target in both snapshots.
func (a *audit) isTarget(settings serverSettings, queue address) bool {
	for source := range a.queues {
		target := address{source.host, a.options(settings, source, time.Now()).target}
		if target == queue && !a.wasDeleted(source) {
			return true
		}
	}
	return false
}

func (a *audit) setExpiry(settings serverSettings, s *stay) {
	s.deleteAt, s.moveAt = a.expiry(settings, s)
	_, s.expiresAt = a.ttlEnds(settings, s)
}

// expiry returns the times at which TTLs ask for the deletion and for the move of a message.
func (a *audit) expiry(settings serverSettings, s *stay) (deleteAt, moveAt time.Time) {
	switch byMaxAge, byMessage := a.ttlEnds(settings, s); {
	case a.movesExpired(settings, s):
		return byMaxAge, latest(byMessage, s.dueAt()) // queues.dead_letter_expired does not apply to max_age.
	case s.delay > 0 && !byMessage.After(s.dueAt().Add(maxStoreDelay)):
		return s.storedAt, never // It could never be delivered.
	default:
		return earliest(byMaxAge, byMessage), never
	}
}

// movesExpired reports whether the queue dead-letters the message when its TTL ends.
func (a *audit) movesExpired(settings serverSettings, s *stay) bool {
	return a.options(settings, s.queue, s.storedAt).target != "" ||
		s.isPersistent && settings.profile == "activemq" && !settings.isDeadLetterQueue(s.queue.name)
}

// ttlEnds returns when the max_age of a queue without a target ends, and when the first of the other TTLs does.
func (a *audit) ttlEnds(settings serverSettings, s *stay) (byMaxAge, byMessage time.Time) {
	o, moves := a.options(settings, s.queue, s.storedAt), a.movesExpired(settings, s)
	byMaxAge, byMessage = never, never
	switch {
	case s.movedFrom != nil:
		if moves || s.movedFrom.moveAt.Equal(never) {
			byMessage = s.movedFrom.expiresAt
		}
	case !s.isDeadLetter && (s.expiration > 0 || s.expiration == 0 && (o.target != "" || moves && s.namesTarget)):
		byMessage = s.sentAt.Add(s.expiration).Truncate(time.Millisecond)
	}
	if o.target == "" && settings.entry(s.queue.name).ttl > 0 {
		byMaxAge = s.storedAt.Add(o.ttl - maxStoreDelay)
	} else if o.ttl > 0 {
		byMessage = earliest(byMessage, latest(s.storedAt, s.dueAt()).Add(o.ttl-maxStoreDelay))
	}
	return byMaxAge, byMessage
}

// targets returns the queue to which a message moves as a dead letter, and the queue that takes it if the first is
// full. It returns nil if the message stays.
func (a *audit) targets(settings serverSettings, s *stay, hasExpired bool) []string {
	own, fallback := a.options(settings, s.queue, s.storedAt).target, "dlq."+s.queue.name
	switch {
	case own != "" || !settings.isDeadLetterQueue(s.queue.name):
		return []string{cmp.Or(own, settings.sharedTarget(), fallback), fallback}
	case hasExpired: // It was stored before a restart removed the target.
		return []string{fallback}
	}
	return nil
}

// traceMessages fills a.possible.
func (a *audit) traceMessages(present, arrived []*stay) {
	for _, q := range a.queues {
		a.possible = append(a.possible, q.stays...)
	}
	for _, s := range a.sent {
		a.setExpiry(a.settings, s)
		a.possible = append(a.possible, s)
	}
	for _, s := range a.possible {
		if !slices.Contains(present, s) || findStay(arrived, s.trackedMessage) != nil {
			a.traceFrom(s)
		}
	}
	for _, m := range a.messages {
		if b := m.nackedIn; m.owedTo[b] {
			fallback := "dlq." + m.destination.name
			if b.isVirtual() {
				fallback = "dlq." + b.name
			}
			for _, settings := range a.inForce {
				a.traceInto([]string{cmp.Or(b.target, settings.sharedTarget(), fallback), fallback}, m, a.auditedAt)
				if b.target != "" && a.mayBePin(m, b) {
					a.traceInto([]string{cmp.Or(settings.sharedTarget(), fallback)}, m, a.auditedAt)
				}
			}
		}
	}
}

// traceFrom adds the stays that can follow s.
func (a *audit) traceFrom(s *stay) {
	a.traceOperatorMove(s)
	for _, settings := range a.inForce {
		_, moveAt := a.expiry(settings, s)
		if moveAt = earliest(moveAt, s.moveAt); s.isNacked {
			moveAt = a.auditedAt
		}
		if isDue(moveAt) {
			a.traceInto(a.targets(settings, s, isDue(s.moveAt)), s.trackedMessage, latest(moveAt, a.auditedAt))
		}
	}
}

// traceInto adds a stay in each target, and the stays that can follow.
func (a *audit) traceInto(targets []string, m *trackedMessage, at time.Time) {
	for _, name := range targets {
		if strings.Count(name, "dlq.") <= 4 { // The names must not grow without end.
			a.trace(&stay{trackedMessage: m, queue: address{m.destination.host, name}, storedAt: at, isDeadLetter: true})
		}
	}
}

// trace adds s and the stays that can follow, unless it is known.
func (a *audit) trace(s *stay) {
	if !slices.ContainsFunc(a.possible, s.isExplainedBy) {
		a.setExpiry(a.settings, s)
		a.possible = append(a.possible, s)
		a.traceFrom(s)
	}
}

func (s *stay) isExplainedBy(possible *stay) bool {
	return possible.trackedMessage == s.trackedMessage && possible.queue == s.queue && possible.sequence == 0 &&
		possible.isDeadLetter == s.isDeadLetter && !possible.storedAt.After(s.storedAt)
}

// checkArrival checks that a message was sent or dead-lettered to its new queue, and has not expired early.
func (a *audit) checkArrival(s *stay) {
	event := "stored"
	if previous := findStay(a.possible, s.trackedMessage); s.owedTo[s.nackedIn] {
		if event, s.isOwed = "moved from a subscription", true; s.isPin {
			if event = "moved as a pin"; !a.mayBePin(s.trackedMessage, s.nackedIn) {
				a.failf(s.id, "was moved from the backlog of %s", s.nackedIn.address)
			}
		}
		delete(s.owedTo, s.nackedIn)
	} else if s.movedFrom != nil && s.movedFrom.origin == s.queue.name {
		event = "redriven"
	} else if s.movedFrom != nil {
		event = "moved by an operator"
	} else if previous != nil && previous.isNacked {
		event = "moved after a NACK"
	} else if s.isDeadLetter {
		event = "moved by a TTL"
	}
	a.record(event, s.id, "is in", s.queue, "since", s.storedAt.Format(time.StampMilli))
	if s.isOwed && !slices.ContainsFunc(a.possible, s.isExplainedBy) {
		a.failf(s.id, "has moved to %s without a reason", s.queue)
	}
}

// checkDeletion judges a message that is in no queue.
func (a *audit) checkDeletion(m *trackedMessage) {
	if !m.isOwed && !m.owedTo[m.nackedIn] {
		return
	}
	for _, s := range a.possible {
		if s.trackedMessage != m {
			continue
		}
		for _, settings := range a.inForce {
			if request := a.findDeletionRequest(settings, s); request != "" {
				a.record("deleted by "+request, m.id, "in", s.queue)
				m.isOwed = false
				delete(m.owedTo, m.nackedIn)
				return
			}
		}
	}
	if m.isOwed {
		a.failf(m.id, "was lost from the queue %s", findStay(a.possible, m).queue)
	}
}

// findDeletionRequest names the request that allows s to end in a deletion, or returns "".
func (a *audit) findDeletionRequest(settings serverSettings, s *stay) string {
	o, q := a.options(settings, s.queue, s.storedAt), a.queues[s.queue]
	if a.operator.deletes != nil && a.operator.deletes(s) {
		return "an operator"
	}
	if deleteAt, _ := a.expiry(settings, s); isDue(deleteAt) || isDue(s.deleteAt) {
		return "a TTL"
	}
	// A limit drops the oldest message, so only the messages behind s can push it out.
	mayBeBehind := func(other *stay) bool {
		return other.queue == s.queue && (other.sequence == 0 || s.sequence > 0 && other.sequence > s.sequence)
	}
	if o.overflow != rejectPublish && o.isExceededBy(a.measure(s.trackedMessage, mayBeBehind)) {
		return "a length limit"
	}
	switch {
	case !a.wasDeleted(s.queue) || !q.pausedAt.IsZero() || settings.isDeadLetterQueue(s.queue.name):
		return ""
	case o.expires > 0 && isDue(latest(q.createdAt, q.consumedAt).Add(o.expires)):
		return "the expiry of the queue"
	case o.autoDelete && !q.consumedAt.IsZero() && isDue(q.consumedAt.Add(autoDeleteDelay)):
		return "auto-delete"
	}
	return ""
}

// measure returns the number and the total body size of m and the messages that have a matching possible stay.
func (a *audit) measure(m *trackedMessage, matches func(*stay) bool) (count, bytes int) {
	seen, bytes := map[*trackedMessage]bool{m: true}, m.size
	for _, s := range a.possible {
		if matches(s) && !seen[s.trackedMessage] {
			seen[s.trackedMessage] = true
			bytes += s.size
		}
	}
	return len(seen), bytes
}

// checkBacklogs checks that the store has each message that a subscription has yet to consume.
func (a *audit) checkBacklogs() {
	for _, b := range a.backlogs {
		if b.exists && b.expires > 0 && isDue(b.consumedAt.Add(b.expires)) {
			// NATS keeps a subscription with unacked messages a little longer, so it may still deliver them.
			a.record("subscription expired", b.address)
			b.exists = false
			for _, m := range a.messages {
				delete(m.owedTo, b)
			}
		}
	}
	for _, m := range a.messages {
		isPast := func(ttl time.Duration) bool { return ttl > 0 && isDue(m.sentAt.Add(ttl).Truncate(time.Millisecond)) }
		for b := range m.owedTo {
			hasExpired := b == m.nackedIn && m.redrivenSequences != nil && isDue(m.redrivenExpiresAt)
			if hasExpired || isPast(m.expiration) || isPast(a.inForce[0].durableAge) || isPast(a.settings.durableAge) {
				a.record("expired in a subscription", m.id, b.address)
				delete(m.owedTo, b)
			} else if findStay(a.topics.stays, m) == nil {
				a.failf(m.id, "was lost from the subscription %s", b.address)
			}
		}
	}
}

// checkProgress checks that rejected messages and an expired head leave a queue if its target has room.
func (a *audit) checkProgress(queue address) {
	q := a.current[queue]
	for i, s := range q.stays {
		targets := a.targets(a.settings, s, !s.isRejected)
		hasRoom := func(target string) bool { return a.hasRoom(address{queue.host, target}, s.trackedMessage) }
		// After 16 expiries, which take at least 100 ms each, a message goes to the last of its targets.
		mayEndCycle := !s.isRejected && s.storedAt.Sub(s.sentAt) >= 16*100*time.Millisecond
		canMove := func() bool {
			return s.isOwed && targets != nil && hasRoom(targets[0]) && (!mayEndCycle || hasRoom(targets[len(targets)-1]))
		}
		if s.isRejected && canMove() {
			a.failf(s.id, "was rejected, but stays in %s although %s has room", queue, targets[0])
		}
		s.isRejected, s.waitsForRoom = false, isDue(s.moveAt) && !canMove()
		_, moveAt := a.expiry(a.settings, s)
		isUndisturbed := len(a.inForce) == 1 && q.consumedAt.Before(a.auditedAt) // A consumer may hold the message.
		switch {
		case i > 0 || !isUndisturbed || !isDue(latest(moveAt, s.moveAt)) || !canMove():
			s.overdueSince = time.Time{}
		case s.overdueSince.IsZero():
			s.overdueSince = time.Now()
		case a.isLate(s.overdueSince):
			a.failf(s.id, "has expired, but stays in %s although %s has room", queue, targets[0])
		}
	}
}

// isLate reports whether a message that could have moved at the given time must have done so by now. The delay after a
// failed move grows with each failure, but by less than the time that has passed since the first.
func (l *ledger) isLate(since time.Time) bool {
	return time.Since(since) > maxMoveDelay+since.Sub(l.startedAt)
}

// hasRoom reports whether a queue has certainly had room for m ever since the previous snapshot.
func (a *audit) hasRoom(queue address, m *trackedMessage) bool {
	mayBeAtLimit := a.settings.maxQueues > 0 && max(len(a.queues), len(a.current)) >= a.settings.maxQueues
	if _, existed := a.queues[queue]; mayBeAtLimit && (!existed || a.wasDeleted(queue)) {
		return false
	}
	o := a.options(a.settings, queue, time.Now())
	count, bytes := a.measure(m, func(s *stay) bool { return s.queue == queue })
	if o.overflow == rejectPublish && o.isExceededBy(count, bytes) {
		return false
	}
	return o.maxBytes == 0 || bytes+count*maxOverheadBytes <= o.maxBytes
}
