package queueusage

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// subjectRemovalDelay is how long to wait after removing a stream's subject. The delay lets the server store a message
// that it accepted just before the removal.
const subjectRemovalDelay = 100 * time.Millisecond

// ErrInUse means that a queue was not deleted because it is in use or not empty.
var ErrInUse = errors.New("queue is in use or not empty")

// RemoveSubjectIfEmpty stops an empty queue from accepting messages, by removing the queue's subject from its stream.
// The queue must be locked for deletion.
//
// The result is nil only if the stream is still empty afterwards. To verify that, RemoveSubjectIfEmpty publishes a
// placeholder message, which JetStream accepts only if the stream's last sequence has not changed.
//
// If the deletion is abandoned, the node that recreates the consumer restores the subject.
func (u *Tracker) RemoveSubjectIfEmpty(ctx context.Context, st *stream.Stream) error {
	info, err := u.cfg.Streams.StreamInfo(ctx, st.Name)
	if err != nil {
		return err
	}
	if info.State.Msgs > 0 {
		return ErrInUse
	}
	configWithoutSubject := info.Config
	configWithoutSubject.Subjects = []string{st.DedupMarkerSubject(">")}
	if _, err := u.cfg.Broker.JS.UpdateStream(ctx, configWithoutSubject); err != nil {
		return err
	}
	u.cfg.Streams.Sleep(subjectRemovalDelay)
	response, err := u.cfg.Broker.DataConn.RequestMsgWithContext(ctx, &nats.Msg{
		Subject: st.DedupMarkerSubject("empty"),
		Header:  nats.Header{nats.ExpectedLastSeqHdr: {strconv.FormatUint(info.State.LastSeq, 10)}, jetstream.MsgTTLHeader: {"60"}},
	})
	if err == nil {
		err = stream.ParsePubAck(response)
	}
	if stream.HasErrorCode(err, stream.CodeWrongLastSequence, stream.CodeConflictingWriteInProgress) {
		return ErrInUse
	}
	return err
}
