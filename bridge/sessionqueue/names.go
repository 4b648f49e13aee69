package sessionqueue

import "encoding/json"

const (
	// MaxNameBytes limits the name of a queue as JetStream lists it, in JSON. One response lists up to 100,000 names.
	// If the response exceeded max_pending, 64 MiB by default, NATS would close the connection, and no queue could be
	// emptied.
	MaxNameBytes = 256
	// bytesPerName is the part of Config.MaxBytes that allows for one queue without a subscriber on this node. This
	// bounds the number of names that senders can make up. Each name costs memory and time in every sweep.
	bytesPerName = 4 << 10
)

// CheckName checks whether the queue with the given subject may get messages. It returns ErrNameTooLong, or ErrFull if
// the queue is new and the last sweep found too many queues. It does not wait for NATS.
func (n *Node) CheckName(subject string) error {
	name := nameOf(subject)
	quotedName, _ := json.Marshal(name) // Encoding a string cannot fail.
	if len(quotedName)-len(`""`) > MaxNameBytes {
		return ErrNameTooLong
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.queues)-n.subscriberCount >= n.cfg.MaxBytes/bytesPerName && n.queues[name] == nil {
		return ErrFull
	}
	return nil
}
