package dispatch

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
)

// maxPostponed limits the postponed messages that a node remembers. A new dispatcher takes further ones for missing.
const maxPostponed = 100_000

// postponedMessages holds the messages that the clients of this node have nacked with a delay, until they are due. To
// a later dispatcher, such a message would look like one that a crashed node holds, and would hold up its group. The
// zero value is ready to use, and is safe for concurrent use.
type postponedMessages struct {
	mu      sync.Mutex
	byQueue map[string]map[uint64]postponement // by queue.key and sequence
	count   int
}

type postponement struct{ nackedAt, dueAt time.Time }

// NotifyDelay must be called when a client's delivery is nacked with a delay.
func (n *Node) NotifyDelay(ackSubject string, delay time.Duration) {
	info, ok := message.ParseAckSubject(ackSubject)
	if !ok || delay <= requeueTimeout { // A short wait does no harm.
		return
	}
	p, key, now := &n.postponed, info.Stream+"."+info.Consumer, time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.count >= maxPostponed {
		return
	}
	if p.byQueue == nil {
		p.byQueue = map[string]map[uint64]postponement{}
	}
	if p.byQueue[key] == nil {
		p.byQueue[key] = map[uint64]postponement{}
	}
	p.byQueue[key][info.Sequence] = postponement{now, now.Add(delay)}
	p.count++
}

// prune forgets the messages that are due.
func (p *postponedMessages) prune(now time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.count = 0
	for key, messages := range p.byQueue {
		maps.DeleteFunc(messages, func(_ uint64, m postponement) bool { return m.dueAt.Before(now) })
		if p.count += len(messages); len(messages) == 0 {
			delete(p.byQueue, key)
		}
	}
}

// askForPostponed makes all nodes call reportPostponed. The notice names no sender, so this node handles it too.
func (n *Node) askForPostponed(key string, createdAt time.Time) {
	n.publish(noticeSubject, "", notice{Postponed: key, CreatedAt: createdAt})
}

// reportPostponed sends a queue's postponed messages to its dispatcher. Those that were nacked before createdAt belong
// to an earlier queue of the same name.
func (n *Node) reportPostponed(key string, createdAt time.Time) {
	var sequences []uint64
	now := time.Now()
	n.postponed.mu.Lock()
	for sequence, m := range n.postponed.byQueue[key] {
		if m.nackedAt.After(createdAt) && m.dueAt.After(now) {
			sequences = append(sequences, sequence)
		}
	}
	n.postponed.mu.Unlock()
	for chunk := range slices.Chunk(sequences, maxAcksPerRequest) {
		n.publish(requestSubjectPrefix+key, "", request{Kind: kindPostponed, Held: chunk})
	}
}
