package broker

import (
	"bytes"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// Deferral lets a publish that no client is waiting for share a later disk sync. The publish still completes only after
// that sync, which starts within 20 ms. The zero value asks for an immediate sync.
type Deferral struct {
	ticket   fsync.Ticket
	onStored func()
}

// SyncsBeforePubAck reports whether PubAcks wait for natstomp's own disk syncs. That is the case only on a single node
// with durability "fsync".
func (b *Broker) SyncsBeforePubAck() bool { return b.DataConn.holdResponseUntilSynced != nil }

// NewDeferral returns a Deferral that is valid until the next call of HurrySyncs. onStored is called when JetStream has
// stored all messages of the publish and only the sync remains. It must not block.
//
// The result is zero, and onStored is never called, if onStored is nil or SyncsBeforePubAck is false.
func (b *Broker) NewDeferral(onStored func()) Deferral {
	if onStored == nil || !b.SyncsBeforePubAck() {
		return Deferral{}
	}
	return Deferral{b.syncer.NewTicket(), onStored}
}

// HurrySyncs starts the syncs that all existing Deferrals have put off or would put off. Call it before waiting for a
// publish that may have a Deferral. It does not block.
func (b *Broker) HurrySyncs() {
	if b.syncer != nil {
		b.syncer.Hurry()
	}
}

var duplicateKey = []byte(`"duplicate":`)

// takeDeferral returns the Deferral of the request that response belongs to, if JetStream has just stored all of its
// messages. Any other result is urgent, because the client is told about it or natstomp must react.
func (r *requestTable) takeDeferral(response *nats.Msg) (deferral Deferral) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slotIndex, isFastBatch := r.findSlot(response.Subject, response)
	if slotIndex < 0 {
		return Deferral{}
	}
	request := &r.slots[slotIndex]
	deferral, request.deferral = request.deferral, Deferral{}
	if deferral.ticket == 0 || !bytes.HasPrefix(response.Data, pubAckPrefix) || bytes.Contains(response.Data, duplicateKey) ||
		isFastBatch && (!endsFastBatch(response) || FastBatchCount(response) != request.messageCount) {
		return Deferral{}
	}
	return deferral
}
