package queue

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

// subjectRemovalDelay is how long to wait after removing a stream's subject. The delay lets the server store a message
// that it accepted just before the removal.
const subjectRemovalDelay = 100 * time.Millisecond

// ErrInUse means that a queue was not deleted because it is in use or not empty.
var ErrInUse = errors.New("queue is in use or not empty")

// isOnlyPublisher reports whether b's server has no other node and no port for native clients.
func isOnlyPublisher(b *broker.Broker) bool {
	srv := b.EmbeddedServer()
	if srv == nil || b.IsShared() || b.NativeClientAddress() != "" {
		return false
	}
	state, err := srv.Varz(nil)
	return err == nil && state.MQTT.Port == 0 && state.Websocket.Port == 0
}

// ensureStaysEmpty returns nil if the queue is empty and cannot get another message. The queue must be locked for
// deletion, and its PublishWindow closed and drained.
func (m *Manager) ensureStaysEmpty(ctx context.Context, q *queue) error {
	// Removing the subject takes several synchronous writes and a pause, and is needed only against other publishers.
	if !m.isOnlyPublisher {
		return m.usageTracker.removeSubjectIfEmpty(ctx, q.stream)
	}
	info, err := m.cfg.Streams.StreamInfo(ctx, q.stream.Name)
	if err == nil && info.State.Msgs > 0 {
		return ErrInUse
	}
	return err
}

// removeSubjectIfEmpty stops an empty queue from accepting messages, by removing the queue's subject from its stream.
// The queue must be locked for deletion.
//
// The result is nil only if the stream is still empty afterwards. To verify that, removeSubjectIfEmpty publishes a
// placeholder message, which JetStream accepts only if the stream's last sequence has not changed.
//
// If the deletion is abandoned, the node that recreates the consumer restores the subject.
func (u *usageTracker) removeSubjectIfEmpty(ctx context.Context, st *stream.Stream) error {
	var lastSequence uint64
	_, err := u.cfg.Locker.UpdateStream(ctx, st.Name, func(info *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
		if info.State.Msgs > 0 {
			return ErrInUse
		}
		lastSequence, cfg.Subjects = info.State.LastSeq, []string{st.DedupMarkerSubject(">")}
		return nil
	})
	if err != nil {
		return err
	}
	u.cfg.Streams.Sleep(subjectRemovalDelay)
	response, err := u.cfg.Broker.DataConn.RequestMsgWithContext(ctx, &nats.Msg{
		Subject: st.DedupMarkerSubject("empty"),
		Header:  nats.Header{nats.ExpectedLastSeqHdr: {strconv.FormatUint(lastSequence, 10)}, jetstream.MsgTTLHeader: {"60"}},
	})
	if err == nil {
		err = stream.ParsePubAck(response)
	}
	if stream.HasErrorCode(err, stream.CodeWrongLastSequence, stream.CodeConflictingWriteInProgress) {
		return ErrInUse
	}
	return err
}
