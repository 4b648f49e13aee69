package stream

// Totals counts the messages that this node has stored in a stream and removed from it since it created its Stream. The
// counts exclude markers, the work of native clients, and the messages that JetStream expires or drops.
type Totals struct {
	Stored  uint64 `json:"stored"`
	Removed uint64 `json:"removed"`
	// Expired counts the messages that the node has discarded, because they had expired when it was about to store or
	// deliver them.
	Expired uint64 `json:"expired,omitempty"`
	// Dropped counts the messages that the node has deleted at its start, because they exceeded a new length limit.
	Dropped uint64 `json:"dropped,omitempty"`
	// HasStoredTTL is true if the node has stored a message that JetStream deletes when it expires.
	HasStoredTTL bool `json:"ttl,omitempty"`
	// IsRemoving is true while the node removes messages that Removed does not include yet.
	IsRemoving bool `json:"removing,omitempty"`
}

// Totals returns the current counts.
func (st *Stream) Totals() Totals {
	isRemoving := st.removalCount.Load() > 0 // A removal is counted before it ends, so read this first.
	return Totals{
		Stored: st.storedCount.Load(), Removed: st.removedCount.Load(), Expired: st.expiredCount.Load(),
		HasStoredTTL: st.hasStoredTTL.Load(), IsRemoving: isRemoving,
	}
}

// CountExpired adds one to Totals.Expired.
func (st *Stream) CountExpired() { st.expiredCount.Add(1) }

// NoteTTL sets Totals.HasStoredTTL.
func (st *Stream) NoteTTL() {
	if !st.hasStoredTTL.Load() { // A load is much cheaper than a store.
		st.hasStoredTTL.Store(true)
	}
}

// BeginRemoval sets Totals.IsRemoving until end is called.
func (st *Stream) BeginRemoval() (end func()) {
	st.removalCount.Add(1)
	return func() { st.removalCount.Add(-1) }
}

// CountRemoved adds to Totals.Removed. The Client already counts the acks of the messages that a Subscription delivers.
func (st *Stream) CountRemoved(count uint64) { st.removedCount.Add(count) }

// countAck counts the ack of a delivery, if it came from a Subscription.
func (d *Delivery) countAck() {
	if d.subscription != nil {
		d.subscription.stream.removedCount.Add(1)
	}
}
