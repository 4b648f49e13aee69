package stream

import (
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/message"
)

// ConsumerKey names a consumer.
type ConsumerKey struct{ Stream, Consumer string }

// AckLog remembers the messages that this node has acked for the durable subscriptions on external NATS. Package
// storedtopic uses it to find the messages that NATS wrongly takes for acked. It is safe for concurrent use.
type AckLog struct {
	mu sync.Mutex
	// words has a set of sequences for each consumer. A sequence is bit seq%64 of the word with the key seq/64.
	words map[ConsumerKey]map[uint64]uint64
}

// LogAck adds the ack that is about to be sent to ackSubject to c.Acks, if it belongs there.
func (c *Client) LogAck(ackSubject string) {
	if !c.cfg.Broker.IsExternal() || !strings.Contains(ackSubject, "."+nodestore.SubscriptionPrefix) {
		return
	}
	info, _ := message.ParseAckSubject(ackSubject)
	key, l := ConsumerKey{info.Stream, info.Consumer}, &c.Acks
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.words == nil {
		l.words = make(map[ConsumerKey]map[uint64]uint64)
	}
	if l.words[key] == nil {
		l.words[key] = make(map[uint64]uint64)
	}
	l.words[key][info.Sequence/64] |= 1 << (info.Sequence % 64)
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
