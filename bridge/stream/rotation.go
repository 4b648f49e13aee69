package stream

import (
	"container/list"
	"math"
	"sync"
	"time"
)

// This file makes the subscriptions that share a JetStream consumer on one node take turns, so that they receive
// a burst of messages round-robin.
//
// JetStream serves pull requests in the order in which they arrive. An idle subscription waits for a single message,
// and then sends its next pull. Without coordination, the fastest subscription would take the rest of the burst. This
// file adds two rules:
//
//   - Subscriptions form a line, and send their pulls in the same order as in the previous round.
//   - If there is a backlog, all pulls of a round ask for the same share of it.
//
// Equal shares need more pulls than a race does, so a line under heavy traffic suspends both rules.
//
// A subscription that cannot pull, for example because it has reached its prefetch, steps out of the line and does not
// delay the others. Messages still go directly from JetStream to the subscription that asked for them.

const (
	// maxTurnWait limits how long a member waits for the members ahead of it. They normally pull within microseconds,
	// but a pull can be lost, and a subscription can be blocked in a call to NATS.
	maxTurnWait = 250 * time.Millisecond
	// minTurnBatch is the smallest share that is fetched with one pull. A smaller backlog is fetched message by
	// message, which deals it out in exact order.
	minTurnBatch = 4
	// A line becomes busy when the number of pulls within one busyInterval reaches busyPulls plus busyPullsPerMember
	// per member. It stays busy until the end of the next interval.
	busyInterval, busyPulls, busyPullsPerMember = time.Second, 500, 4
	// unlimitedTurn is the share of a member if it has the line to itself, or if the line is busy.
	unlimitedTurn = math.MaxInt
)

// rotationTable holds the lines of a node, one for each consumer. The zero value is ready to use, and is safe for
// concurrent use.
type rotationTable struct {
	mu    sync.Mutex
	lines map[string]*rotationLine
}

// rotationLine orders the members of one consumer.
type rotationLine struct {
	memberCount int // includes members that have stepped out; guarded by rotationTable.mu
	// lingerEnded is not nil while a member lingers, and is closed afterwards. It is guarded by rotationTable.mu.
	lingerEnded chan struct{}

	mu            sync.Mutex
	members       list.List       // of *rotationMember, in the order of their latest pulls
	requested     int             // the sum of rotationMember.requested
	backlog       rotationBacklog // the most recent report
	intervalStart time.Time       // when the current busyInterval began
	pullCount     int             // the number of pulls since intervalStart
	wasBusy       bool            // the previous interval had too many pulls
}

// rotationBacklog is the number of undelivered messages that JetStream reported with a delivery.
type rotationBacklog struct {
	count    int
	storedAt time.Time // when the delivered message was stored, which orders the reports
}

// rotationMember is one subscription's place in a line. Its methods are safe for concurrent use.
type rotationMember struct {
	table       *rotationTable
	key         string
	line        *rotationLine
	wake        func()
	isLingering bool // used only by the member's pull loop, and after that by Close

	// Guarded by line.mu.
	waitTimer  *time.Timer   // ends a wait after maxTurnWait; nil until the first wait
	isWaiting  bool          // batchShare has returned 0, and the member has not pulled since
	hasEntered bool          // enter has no effect anymore
	place      *list.Element // nil while the member is not in the line
	requested  int           // the number of messages that its latest pull asked for; 0 if it has not pulled yet
	share      int           // the size of its next pull in this round; 0 if not decided yet
}

// join adds a subscription to the consumer with the given key. The member is not in the line yet. wake is called
// when the member should call batchShare again, and must not block. The caller must call Close.
func (t *rotationTable) join(key string, wake func()) *rotationMember {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lines == nil {
		t.lines = make(map[string]*rotationLine)
	}
	l := t.lines[key]
	if l == nil {
		l = &rotationLine{}
		t.lines[key] = l
	}
	l.memberCount++
	return &rotationMember{table: t, key: key, line: l, wake: wake}
}

// enter puts a new member at the front of the line until its first pull, so that it does not miss a burst that starts
// in the meantime. The caller must then call batchShare. Only the first call has an effect.
func (m *rotationMember) enter() {
	l := m.line
	l.mu.Lock()
	defer l.mu.Unlock()
	if !m.hasEntered && m.place == nil {
		m.place = l.members.PushFront(m)
	}
	m.hasEntered = true
}

// leave takes the member out of the line for good. It still counts as a subscription until Close is called.
func (m *rotationMember) leave() {
	m.enter() // A concurrent call of enter must not put the member back.
	m.stepOut()
}

// Close removes the member.
func (m *rotationMember) Close() {
	m.leave()
	m.endLingering()
	m.table.mu.Lock()
	defer m.table.mu.Unlock()
	if m.line.memberCount--; m.line.memberCount == 0 {
		delete(m.table.lines, m.key)
	}
}

// batchShare returns how many messages the member's next pull may ask for. backlog is from the member's latest
// delivery. If the result is above 1, that many messages are known to be available.
//
// batchShare returns 0 if it is not the member's turn yet; the member is then woken later. After any other result, the
// caller must call pulled or stepOut.
func (m *rotationMember) batchShare(backlog rotationBacklog) int {
	l := m.line
	l.mu.Lock()
	defer l.mu.Unlock()
	if backlog.storedAt.After(l.backlog.storedAt) {
		l.backlog = backlog
	}
	if l.isBusy() {
		return unlimitedTurn
	}
	if m.requested > 0 && m.place != l.members.Front() {
		m.startWaiting()
		return 0
	}
	if m.share > 0 {
		return m.share
	}
	memberCount := l.members.Len()
	if m.place == nil {
		memberCount++
	}
	if memberCount == 1 {
		return unlimitedTurn
	}
	// The other members' latest pulls may still be open, and are served first. One message for each member is left
	// over, because the first pulls of the next round can overtake the end of this round.
	share := (l.backlog.count-(l.requested-m.requested))/memberCount - 1
	if share < minTurnBatch {
		return 1
	}
	if m.place == l.members.Front() { // The member starts a round.
		for e := m.place; e != nil; e = e.Next() {
			memberAt(e).share = share
		}
	}
	return share
}

// pulled records that the member has sent a pull for count messages, and passes the turn on.
func (m *rotationMember) pulled(count int) {
	l := m.line
	l.mu.Lock()
	defer l.mu.Unlock()
	m.stopWaiting()
	l.pullCount++
	l.requested += count - m.requested
	m.requested, m.share = count, 0
	if m.place == nil {
		m.place = l.members.PushBack(m)
		return
	}
	l.members.MoveToBack(m.place)
	l.wakeFirst()
}

// stepOut takes the member out of the line, so that the others do not wait for it. Its next pull needs no turn, and
// puts it at the end of the line.
func (m *rotationMember) stepOut() {
	m.line.mu.Lock()
	defer m.line.mu.Unlock()
	m.stopWaiting()
	m.line.remove(m)
}

// reportEmpty records that the member's pull has found no more messages. The member steps out, because the members
// ahead of it are waiting for messages themselves.
func (m *rotationMember) reportEmpty() {
	m.line.mu.Lock()
	defer m.line.mu.Unlock()
	m.line.backlog.count = 0
	m.stopWaiting()
	m.line.remove(m)
}

// startWaiting starts the timer that limits the wait for a turn. The caller holds line.mu.
func (m *rotationMember) startWaiting() {
	switch {
	case m.waitTimer == nil:
		m.waitTimer = time.AfterFunc(maxTurnWait, m.removeMembersAhead)
	case !m.isWaiting:
		m.waitTimer.Reset(maxTurnWait)
	}
	m.isWaiting = true
}

// stopWaiting undoes startWaiting. The caller holds line.mu.
func (m *rotationMember) stopWaiting() {
	if m.isWaiting {
		m.waitTimer.Stop()
		m.isWaiting = false
	}
}

// removeMembersAhead makes it m's turn.
func (m *rotationMember) removeMembersAhead() {
	l := m.line
	l.mu.Lock()
	defer l.mu.Unlock()
	for m.isWaiting && m.place != nil && m.place != l.members.Front() {
		l.remove(memberAt(l.members.Front()))
	}
}

// isBusy reports whether the members have sent too many pulls recently to take turns. The caller holds l.mu.
func (l *rotationLine) isBusy() bool {
	maxPulls := busyPulls + busyPullsPerMember*l.members.Len()
	if elapsed := time.Since(l.intervalStart); elapsed >= busyInterval {
		l.wasBusy = l.pullCount >= maxPulls && elapsed < 2*busyInterval
		l.intervalStart, l.pullCount = time.Now(), 0
	}
	return l.wasBusy || l.pullCount >= maxPulls
}

// remove takes m out of the line, if it is in it. The caller holds l.mu.
func (l *rotationLine) remove(m *rotationMember) {
	if m.place == nil {
		return
	}
	l.members.Remove(m.place)
	l.requested -= m.requested
	m.place, m.requested, m.share = nil, 0, 0
	l.wakeFirst()
}

// wakeFirst wakes the first member if it is waiting for its turn. The caller holds l.mu.
func (l *rotationLine) wakeFirst() {
	if first := l.members.Front(); first != nil && memberAt(first).isWaiting {
		memberAt(first).wake()
	}
}

func memberAt(e *list.Element) *rotationMember {
	m, _ := e.Value.(*rotationMember)
	return m
}
