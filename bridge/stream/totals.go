package stream

// Totals counts the messages that this node has stored in a stream and removed from it since it created its Stream. The
// counts exclude markers, the work of native clients, and the messages that JetStream expires or drops.
type Totals struct {
	Stored  uint64 `json:"stored"`
	Removed uint64 `json:"removed"`
}

// Totals returns the current counts.
func (st *Stream) Totals() Totals {
	return Totals{Stored: st.storedCount.Load(), Removed: st.removedCount.Load()}
}

// CountRemoved adds to Totals.Removed. The Client already counts the acks of the messages that a Subscription delivers.
func (st *Stream) CountRemoved(count uint64) { st.removedCount.Add(count) }

// countAck counts the ack of a delivery, if it came from a Subscription.
func (d *Delivery) countAck() {
	if d.stream != nil {
		d.stream.removedCount.Add(1)
	}
}
