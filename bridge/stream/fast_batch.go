package stream

import (
	"cmp"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/bridge/message"
)

// maxFastBatchesInFlight limits the fast batches in flight to one stream. JetStream's own limit is 1,000.
const maxFastBatchesInFlight = 500

// IncompleteBatchError means that JetStream has stored only the first messages of a fast batch. It has not stored the
// final marker, which records that the batch is complete.
type IncompleteBatchError struct {
	// StoredCount is the exact number of stored messages. It may be 0.
	StoredCount int
	// Err is the reason why the next message was rejected.
	Err error
}

// Error returns the text of e.Err.
func (e *IncompleteBatchError) Error() string { return e.Err.Error() }

// Unwrap returns e.Err.
func (e *IncompleteBatchError) Unwrap() error { return e.Err }

// PublishFastBatch stores msgs and then a marker with the given ID, like PublishOnce. It costs the server far less than
// an atomic batch, but it can stop after any message, and it does not check whether the marker exists. The marker does
// not expire. PublishFastBatch is only for the embedded server.
//
// Each message gets a header with the ID and its position (see message.BatchPosition), so that the rest of an
// interrupted batch can be found. A consumed message leaves no such trace. This node's subscriptions therefore hold the
// messages back until the whole batch is confirmed. If done receives an error, the messages stay held until the caller
// has recorded the progress elsewhere and calls resumeDelivery. resumeDelivery may be called more than once.
//
// If the error is an *IncompleteBatchError, the number of stored messages is known. See PublishOptions for deferral.
func (st *Stream) PublishFastBatch(id string, reservedBytes int, deferral broker.Deferral, done func(error), msgs ...*nats.Msg) (resumeDelivery func()) {
	confirmed := make(chan struct{})
	st.unconfirmedBatches.Store(id, confirmed)
	resumeDelivery = sync.OnceFunc(func() {
		st.unconfirmedBatches.Delete(id)
		close(confirmed)
	})
	for i, m := range msgs {
		message.SetHeader(m, message.BatchPositionHeader, id+" "+strconv.Itoa(i+1))
	}
	b := &publishBatch{
		RetryState: resend.RetryState{Deadline: time.Now().Add(st.client.cfg.PublishTimeout)},
		stream:     st, msgs: append(msgs[:len(msgs):len(msgs)], &nats.Msg{Subject: st.DedupMarkerSubject(id)}), reservedBytes: reservedBytes,
		markerCount: 1, isFastBatch: true, options: PublishOptions{Deferral: deferral},
	}
	b.done = func(err error) {
		if err == nil {
			resumeDelivery()
		}
		done(err)
	}
	b.submit()
	return resumeDelivery
}

// parseFastBatchResponse returns nil if the response confirms all messageCount messages of a fast batch.
func parseFastBatchResponse(response *nats.Msg, messageCount int) error {
	storedCount, err := broker.FastBatchCount(response), ParsePubAck(response)
	if err == nil && storedCount == messageCount {
		return nil
	}
	// These responses say nothing about the earlier messages, which may have reached no stream. The error must not wrap
	// ErrNoStream, or the batch would be sent again from its start.
	if storedCount > 0 && (HasErrorCode(err, codeBatchUnknown) || errors.Is(err, ErrNoStream) || errors.Is(err, errNotPubAck)) {
		return errors.New("the batch was interrupted: " + err.Error())
	}
	// If the stream fills up after the first message, the final response has a lower count and no error.
	return &IncompleteBatchError{StoredCount: storedCount, Err: cmp.Or(err, ErrQueueFull)}
}

// AwaitBatchConfirmation blocks while m belongs to a fast batch whose messages are held back; see PublishFastBatch.
func (st *Stream) AwaitBatchConfirmation(m *nats.Msg) {
	if id, position := message.BatchPosition(m.Header); position > 0 {
		if confirmed, ok := st.unconfirmedBatches.Load(id); ok {
			st.client.cfg.Broker.HurrySyncs()
			<-confirmed.(chan struct{})
		}
	}
}

// LastKnownSequence returns a sequence that the stream has already reached, without asking the server.
func (st *Stream) LastKnownSequence() uint64 {
	sequence := st.lastAckedSeq.Load()
	if info := st.PublishWindow.LastInfo(); info != nil {
		sequence = max(sequence, info.State.LastSeq)
	}
	return sequence
}
