package external_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// checkedQueue records what the clients of one queue observe, and checks the guarantees of message groups. An exclusive
// queue counts as one group. Its methods are safe for concurrent use.
type checkedQueue struct {
	name             string
	isExclusive      bool
	subscribeHeaders []string

	mu              sync.Mutex
	messages        []*checkedMessage        // guarded by mu; the index is the message's id, which is also its body
	groups          map[string]*checkedGroup // guarded by mu
	errs            []error                  // guarded by mu
	redeliveryCount int                      // guarded by mu
	moveCount       int                      // guarded by mu; how often a group moved to another consumer
}

type checkedMessage struct {
	isReceipted, isAcked bool
	seq                  uint64        // the stream sequence; 0 until the first delivery
	group                *checkedGroup // nil until the first delivery, and if the message has no group
}

type checkedGroup struct {
	lastSeq      uint64 // the highest sequence that was delivered
	lastConsumer *consumer
	holders      map[*checkedMessage]*consumer // the latest receiver of each message that it has not acked
}

// consumer is one subscription of a groupLoad.
type consumer struct {
	id    uint32
	color string          // the color that its selector matches; empty if it has no selector
	live  context.Context // canceled before the consumer leaves, and before its node is killed
}

func newCheckedQueue(name string, isExclusive bool, subscribeHeaders ...string) *checkedQueue {
	return &checkedQueue{name: name, isExclusive: isExclusive, subscribeHeaders: subscribeHeaders, groups: map[string]*checkedGroup{}}
}

// nextID returns the id for a message that is about to be sent.
func (q *checkedQueue) nextID() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages = append(q.messages, &checkedMessage{})
	return len(q.messages) - 1
}

func (q *checkedQueue) lastID() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.messages) - 1
}

func (q *checkedQueue) recordReceipt(id int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.messages[id].isReceipted = true
}

// recordDelivery checks and records a MESSAGE that c has received.
func (q *checkedQueue) recordDelivery(c *consumer, f stompclient.Frame) *checkedMessage {
	m, err := q.checkDelivery(c, f)
	if err != nil {
		q.recordError(fmt.Errorf("consumer %x got %s: %w", c.id, f, err))
	}
	return m
}

func (q *checkedQueue) checkDelivery(c *consumer, f stompclient.Frame) (*checkedMessage, error) {
	id, idErr := strconv.Atoi(string(f.Body))
	seq, seqErr := strconv.ParseUint(f.Get("x-seq"), 10, 64)
	if err := errors.Join(idErr, seqErr); err != nil {
		return &checkedMessage{}, err
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	m := q.messages[id]
	isFirst := m.seq == 0
	switch {
	case c.live.Err() != nil:
		return m, nil // The node is being killed. The consumer does not ack the message, so it will arrive again.
	case c.color != "" && f.Get("color") != c.color:
		return m, fmt.Errorf("its selector matches only %s", c.color)
	case !isFirst && m.seq != seq:
		return m, fmt.Errorf("the message is also stored as %d", m.seq)
	case !isFirst && f.Get("redelivered") != "true":
		return m, errors.New("the message was delivered before, but lacks redelivered:true")
	case !isFirst:
		q.redeliveryCount++
	}
	m.seq = seq
	name, isGrouped := f.Lookup("JMSXGroupID")
	if !isGrouped && !q.isExclusive {
		return m, nil
	}
	if q.groups[name] == nil {
		q.groups[name] = &checkedGroup{lastConsumer: c, holders: map[*checkedMessage]*consumer{}}
	}
	g := q.groups[name]
	err := g.check(c, m, isFirst)
	if g.lastConsumer != c {
		q.moveCount++
	}
	m.group, g.holders[m], g.lastConsumer, g.lastSeq = g, c, c, max(g.lastSeq, seq)
	return m, err
}

// check returns an error if c must not receive the group's message m now.
func (g *checkedGroup) check(c *consumer, m *checkedMessage, isFirst bool) error {
	if isFirst && m.seq < g.lastSeq {
		return fmt.Errorf("the later message %d of the group was delivered first", g.lastSeq)
	}
	for other, holder := range g.holders {
		switch {
		case holder == c:
		case holder.live.Err() == nil:
			return fmt.Errorf("the live consumer %x holds message %d of the group", holder.id, other.seq)
		case isFirst && !other.isAcked:
			return fmt.Errorf("consumer %x left without acking message %d of the group, which must come first", holder.id, other.seq)
		}
	}
	return nil
}

// recordAck records that a consumer is about to ack m.
func (q *checkedQueue) recordAck(m *checkedMessage) {
	q.mu.Lock()
	defer q.mu.Unlock()
	m.isAcked = true
	if m.group != nil {
		delete(m.group.holders, m)
	}
}

func (q *checkedQueue) recordError(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.errs) < 10 {
		q.errs = append(q.errs, fmt.Errorf("%s %s: %w", time.Now().Format("15:04:05.000"), q.name, err))
	}
}

// err returns the errors that were recorded so far.
func (q *checkedQueue) err() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return errors.Join(q.errs...)
}

// countGroupedDeliveriesAfter returns how many messages with a group and an id above lastID were delivered.
func (q *checkedQueue) countGroupedDeliveriesAfter(lastID int) (count int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, m := range q.messages[lastID+1:] {
		if m.group != nil {
			count++
		}
	}
	return count
}

// checkAckedUpTo returns an error if a receipted message with an id of at most lastID was never acked.
func (q *checkedQueue) checkAckedUpTo(lastID int) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for id, m := range q.messages[:lastID+1] {
		if m.isReceipted && !m.isAcked {
			return fmt.Errorf("%s: the receipted message %d of %d was not acked (delivered: %t)", q.name, id, lastID, m.seq != 0)
		}
	}
	return nil
}

func (q *checkedQueue) summary() string {
	q.mu.Lock()
	defer q.mu.Unlock()
	return fmt.Sprintf("%s: %d messages, %d redeliveries, %d groups, %d moves to another consumer",
		q.name, len(q.messages), q.redeliveryCount, len(q.groups), q.moveCount)
}
