package stream

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

// ErrRetention means that a stream has work-queue or interest retention. A new consumer on such a stream would take
// messages from the stream's other consumers, or change when the messages are deleted.
var ErrRetention = errors.New("the stream has work-queue or interest retention")

// CheckRetention returns ErrRetention unless the stream currently has limits retention.
func (st *Stream) CheckRetention(ctx context.Context) error {
	_, err := st.infoForReading(ctx)
	return err
}

// infoForReading returns the stream's current state, or ErrRetention unless the stream has limits retention.
func (st *Stream) infoForReading(ctx context.Context) (*jetstream.StreamInfo, error) {
	info, err := st.client.StreamInfo(ctx, st.Name)
	if err == nil && info.Config.Retention != jetstream.LimitsPolicy {
		return nil, ErrRetention
	}
	return info, err
}

// AckFloor returns a stream sequence up to which a consumer needs no messages.
//
// A replicated consumer reports the floor 0 until its first message is acked, wherever it has started. Its count of
// unacked messages is 0 for a moment after an election, so the count alone does not prove that all are acked.
func AckFloor(info *jetstream.ConsumerInfo) uint64 {
	if info.NumAckPending == 0 && info.Delivered.Consumer == info.AckFloor.Consumer {
		return max(info.Delivered.Stream, max(info.Config.OptStartSeq, 1)-1)
	}
	return max(info.AckFloor.Stream, max(info.Config.OptStartSeq, 1)-1)
}
