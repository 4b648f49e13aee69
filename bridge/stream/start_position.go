package stream

import (
	"cmp"
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// StartKind selects how the start position of a subscription to stored topics is specified.
type StartKind uint8

// The kinds of start position. StartNew is the default.
const (
	StartNew            StartKind = iota // Messages stored from now on.
	StartFirst                           // The oldest stored message.
	StartLast                            // The newest stored message.
	StartLastPerChannel                  // The newest message of each channel, then all new messages.
	StartSequence                        // The first message at or after Sequence.
	StartTime                            // The first message stored at or after Time.
	StartAge                             // The first message that is no older than Age when the subscription starts.
	StartNewest                          // The last Count messages, oldest first.
)

// MaxStartCount is the upper bound of StartPosition.Count. It limits the work of finding the position.
const MaxStartCount = 10_000

// StartPosition is the position at which a subscription to stored topics begins. The zero value is StartNew.
type StartPosition struct {
	Kind StartKind
	// Sequence is the stream sequence for StartSequence, as shown in the x-seq header. For StartNewest,
	// ResolveStart must set it before the position is applied.
	Sequence uint64
	// Time is the start time for StartTime.
	Time time.Time
	// Age is the maximum message age for StartAge.
	Age time.Duration
	// Count is the number of messages for StartNewest, from 1 to MaxStartCount.
	Count int
}

// String returns the position in the syntax of the x-start header. Equal positions give equal strings.
func (s StartPosition) String() string {
	switch s.Kind {
	case StartFirst:
		return "first"
	case StartLast:
		return "last"
	case StartNewest:
		return "last:" + strconv.Itoa(s.Count)
	case StartLastPerChannel:
		return "last-per-channel"
	case StartSequence:
		return "seq:" + strconv.FormatUint(s.Sequence, 10)
	case StartTime:
		return "time:" + s.Time.UTC().Format(time.RFC3339Nano)
	case StartAge:
		return "age:" + s.Age.String()
	}
	return "new"
}

// Apply sets the deliver policy of cfg to the start position. info is the current state of the stream, and filters are
// the subjects of the subscription. For StartLast, Apply may send requests to the stream's leader, which can fail.
func (s StartPosition) Apply(ctx context.Context, cfg *jetstream.ConsumerConfig, b *broker.Broker, info *jetstream.StreamInfo, filters []string) error {
	s, err := s.resolveAtLeader(ctx, b, info, filters)
	if err != nil {
		return err
	}
	switch s.Kind {
	case StartNew:
		cfg.DeliverPolicy = jetstream.DeliverNewPolicy
	case StartFirst:
		cfg.DeliverPolicy = jetstream.DeliverAllPolicy
	case StartLast:
		cfg.DeliverPolicy = jetstream.DeliverLastPolicy
	case StartLastPerChannel:
		cfg.DeliverPolicy = jetstream.DeliverLastPerSubjectPolicy
	case StartSequence, StartNewest:
		cfg.DeliverPolicy, cfg.OptStartSeq = jetstream.DeliverByStartSequencePolicy, s.Sequence
	case StartTime:
		startTime := s.Time.UTC()
		cfg.DeliverPolicy, cfg.OptStartTime = jetstream.DeliverByStartTimePolicy, &startTime
	case StartAge:
		startTime := time.Now().Add(-s.Age).UTC()
		cfg.DeliverPolicy, cfg.OptStartTime = jetstream.DeliverByStartTimePolicy, &startTime
	}
	return nil
}

// resolveAtLeader converts StartNew and StartLast into a StartSequence if the stream is replicated. It returns other
// positions unchanged.
//
// JetStream evaluates a deliver policy on the replica that hosts the consumer. That replica may not have applied the
// newest confirmed messages, so the subscription would start too early. StartLastPerChannel has no equivalent sequence,
// and can still deliver older messages before a channel's newest one.
func (s StartPosition) resolveAtLeader(ctx context.Context, b *broker.Broker, info *jetstream.StreamInfo, filters []string) (StartPosition, error) {
	if info.Config.Replicas <= 1 || s.Kind != StartNew && s.Kind != StartLast {
		return s, nil
	}
	var newestSeq uint64
	if s.Kind == StartLast {
		for _, filter := range filters {
			m, err := b.GetFromLeader(ctx, info.Config.Name, map[string]any{"last_by_subj": filter})
			if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
				return s, err
			}
			newestSeq = max(newestSeq, m.Sequence)
		}
	}
	return StartPosition{Kind: StartSequence, Sequence: cmp.Or(newestSeq, info.State.LastSeq+1)}, nil
}
