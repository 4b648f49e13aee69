package queue

import "github.com/nats-io/nats.go/jetstream"

// RegisterDiscovered handles info as if it had just arrived in a list of streams or in another node's notice.
func (m *Manager) RegisterDiscovered(info *jetstream.StreamInfo) { m.registerDiscovered(info) }

// ExpireQueue deletes a known queue as if it had expired, unless it is in use.
func (m *Manager) ExpireQueue(channel string) error {
	q := m.table.get(channel)
	if q == nil {
		return nil
	}
	return m.deleteUnusedQueue(q, false, q.idleExpiry())
}

// TrimQueue drops the messages that exceed a queue's limit in bytes, without waiting for the next periodic check.
func (m *Manager) TrimQueue(channel string) { m.trim(m.table.get(channel)) }

// QueueMeter returns the lengthMeter of a known queue.
func (m *Manager) QueueMeter(channel string) *lengthMeter {
	return m.table.get(channel).meter
}
