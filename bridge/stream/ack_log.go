package stream

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/message"
)

// SequenceSet is a set of stream sequences. A sequence is bit seq%64 of the word with the key seq/64.
type SequenceSet map[uint64]uint64

// AckLog remembers the messages that have been acked for the durable subscriptions on external NATS. Package
// storedtopic uses it to find the messages that NATS wrongly takes for acked. It is safe for concurrent use.
type AckLog struct {
	mu    sync.Mutex
	words map[ConsumerKey]SequenceSet
}

// LogAck adds the ack that is about to be sent to ackSubject to c.Acks, if it belongs there.
func (c *Client) LogAck(ackSubject string) {
	if !c.cfg.Broker.IsExternal() || !strings.Contains(ackSubject, "."+nodestore.SubscriptionPrefix) {
		return
	}
	info, _ := message.ParseAckSubject(ackSubject)
	c.Acks.mu.Lock()
	defer c.Acks.mu.Unlock()
	c.Acks.setOf(ConsumerKey{info.Stream, info.Consumer})[info.Sequence/64] |= 1 << (info.Sequence % 64)
}

// setOf returns the set of a consumer, and creates it if necessary. The caller holds l.mu.
func (l *AckLog) setOf(key ConsumerKey) SequenceSet {
	if l.words == nil {
		l.words = make(map[ConsumerKey]SequenceSet)
	}
	if l.words[key] == nil {
		l.words[key] = make(SequenceSet)
	}
	return l.words[key]
}

// Merge adds the acks of other nodes.
func (l *AckLog) Merge(key ConsumerKey, acked SequenceSet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for index, word := range acked {
		l.setOf(key)[index] |= word
	}
}

// After returns a copy of a consumer's acks above floor, or nil if there are none.
func (l *AckLog) After(key ConsumerKey, floor uint64) (acked SequenceSet) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for index, word := range l.words[key] {
		if index == floor/64 {
			word &^= 2<<(floor%64) - 1
		}
		if index < floor/64 || word == 0 {
			continue
		}
		if acked == nil {
			acked = make(SequenceSet)
		}
		acked[index] = word
	}
	return acked
}

// Has reports whether the ack of a message is in the log.
func (l *AckLog) Has(key ConsumerKey, seq uint64) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.words[key][seq/64]&(1<<(seq%64)) != 0
}

// Consumers returns the consumers that have acks in the log.
func (l *AckLog) Consumers() []ConsumerKey {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.words))
}

// Forget removes a consumer's acks up to about lastSeq, and no later ones.
func (l *AckLog) Forget(key ConsumerKey, lastSeq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	maps.DeleteFunc(l.words[key], func(index, _ uint64) bool { return index*64+63 <= lastSeq })
	if len(l.words[key]) == 0 {
		delete(l.words, key)
	}
}
