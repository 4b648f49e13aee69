package stream

import (
	"context"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// Loss describes the stored messages that a new limit of the configuration would delete.
type Loss struct {
	// Place says where the messages are, such as "queue orders". Limit names the setting, and says when it deletes them
	// unless that is at once.
	Place, Limit string
	Count        uint64
	// Delete deletes the messages, and returns their number. It is nil if they are left to the limit itself.
	Delete func(context.Context) (uint64, error)
}

// DeletingLimits are the limits at which a stream loses its oldest messages. A value below 1 means no limit.
type DeletingLimits struct {
	MaxAge        time.Duration
	MaxPerSubject int64
	MaxBodyBytes  int64
}

// Excess counts the messages that Limits would delete. Set Limits, and call Add for the messages from oldest to newest.
type Excess struct {
	Limits DeletingLimits
	// ExpiredCount is the number of messages beyond Limits.MaxAge.
	ExpiredCount int

	lengthBySubject map[string]int64
	bodySizes       []int64 // of the newest messages that fit within Limits.MaxBodyBytes
	bodyBytes       int64   // the sum of bodySizes
	// These count the messages beyond Limits.MaxPerSubject and Limits.MaxBodyBytes.
	overLengthCount, overBytesCount int
}

// Add counts one message.
func (e *Excess) Add(subject string, storedAt time.Time, bodyBytes int64) {
	if e.Limits.MaxAge > 0 && time.Since(storedAt) >= e.Limits.MaxAge {
		e.ExpiredCount++
		return
	}
	if e.Limits.MaxPerSubject > 0 {
		if e.lengthBySubject == nil {
			e.lengthBySubject = make(map[string]int64)
		}
		e.lengthBySubject[subject]++
		if e.lengthBySubject[subject] > e.Limits.MaxPerSubject {
			e.overLengthCount++
		}
	}
	if e.Limits.MaxBodyBytes > 0 {
		e.bodySizes = append(e.bodySizes, bodyBytes)
		e.bodyBytes += bodyBytes
		for e.bodyBytes > e.Limits.MaxBodyBytes {
			e.bodyBytes -= e.bodySizes[0]
			e.bodySizes = e.bodySizes[1:]
			e.overBytesCount++
		}
	}
}

// Count returns the number of messages beyond any limit. Both length limits drop the oldest messages, so their counts
// do not add up.
func (e *Excess) Count() int { return e.ExpiredCount + max(e.overLengthCount, e.overBytesCount) }

// IsLower reports whether limit is stricter than other. A value below 1 means no limit.
func IsLower[T ~int64](limit, other T) bool { return limit > 0 && (other <= 0 || limit < other) }

// CountExcess returns how many messages a stream would lose if it kept only maxPerSubject on each subject.
func CountExcess(ctx context.Context, b *broker.Broker, info *jetstream.StreamInfo, maxPerSubject int64) (count uint64, err error) {
	limit := uint64(maxPerSubject)
	if !IsLower(maxPerSubject, info.Config.MaxMsgsPerSubject) || info.State.Msgs <= limit {
		return 0, nil
	}
	lengths, err := b.AllSubjects(ctx, info.Config.Name)
	for _, length := range lengths {
		count += length - min(length, limit)
	}
	return count, err
}

// ScanSubject calls handle, in order, for the messages of one subject that the stream had when info was read.
func ScanSubject(ctx context.Context, b *broker.Broker, info *jetstream.StreamInfo, subject string,
	handle func(m *nats.Msg, seq uint64, storedAt time.Time),
) (err error) {
	c := cursor{b, info.Config.Name, subject, max(info.State.FirstSeq, 1), info.State.LastSeq, info.Config.AllowDirect}
	for err == nil && !c.isDone() {
		requestCtx, cancel := context.WithTimeout(ctx, scanRequestTimeout)
		err = c.read(requestCtx, MaxPageMessages, MaxPageBytes, func(m *nats.Msg, seq uint64, storedAt time.Time) error {
			handle(m, seq, storedAt)
			return nil
		})
		cancel()
	}
	return err
}
