package stream

import (
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/message"
)

// recentAckAge is how long a confirmed ack is remembered at least.
const recentAckAge = 2 * time.Second

// AckedMessage identifies a message in its stream. Nodes exchange its JSON form.
type AckedMessage struct {
	Sequence uint64 `json:"seq"`
	// StoredAt is in Unix nanoseconds. It is needed because a recreated stream uses the sequences again.
	StoredAt int64 `json:"at"`
}

// recentAcks holds the subjects of the latest confirmed acks. It is safe for concurrent use.
type recentAcks struct {
	mu                sync.Mutex
	current, previous []string
	currentSince      time.Time
}

func (r *recentAcks) add(ackSubject string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.currentSince) > recentAckAge {
		r.previous = r.current
		r.current = nil
		r.currentSince = time.Now()
	}
	r.current = append(r.current, ackSubject)
}

// RecentAcks returns, by stream, the queue messages whose acks shared NATS has confirmed to this node most recently. A
// replicated consumer confirms an ack before its stream removes the message, so these messages may still be stored.
func (c *Client) RecentAcks() map[string][]AckedMessage {
	c.recentAcks.mu.Lock()
	subjects := slices.Concat(c.recentAcks.previous, c.recentAcks.current)
	c.recentAcks.mu.Unlock()
	acked := make(map[string][]AckedMessage)
	for _, subject := range subjects {
		if info, ok := message.ParseAckSubject(subject); ok && info.Consumer == DurableName {
			acked[info.Stream] = append(acked[info.Stream], AckedMessage{info.Sequence, info.StoredAt.UnixNano()})
		}
	}
	return acked
}
