package queue

import (
	"context"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// One listing spends at most bodyReadTimeout on reading the messages of a queue, and measureLimitsTimeout in total.
const bodyReadTimeout, measureLimitsTimeout = 100 * time.Millisecond, 2 * time.Second

// Limit says how close a queue is to one of its limits.
type Limit struct {
	// Name is the setting, as in stream.FullError.
	Name string
	// Used and Max are in messages for stream.MaxLength, and otherwise in bytes.
	Used, Max uint64
	// IsReached is true if there is no room for another message of the queue's average size.
	IsReached bool
	// Drops is true if the queue drops its oldest messages at this limit, instead of rejecting new ones.
	Drops bool
}

// newLimit returns a limit of which messageCount messages use the given amount.
func newLimit(name string, used, maximum, messageCount uint64, drops bool) Limit {
	return Limit{Name: name, Used: used, Max: maximum, IsReached: used+used/max(messageCount, 1) > maximum, Drops: drops}
}

// Fullness returns the rejecting limit to which the queue is closest, and the used fraction of it. The fraction is 1 if
// the limit is reached. Both results are zero if no limit rejects messages.
func (q *State) Fullness() (limitName string, ratio float64) {
	for _, l := range q.Limits {
		used := float64(l.Used) / float64(l.Max)
		if l.IsReached {
			used = 1
		}
		if !l.Drops && (limitName == "" || used > ratio) {
			limitName, ratio = l.Name, used
		}
	}
	return limitName, ratio
}

// limitsOfStream returns the limits that JetStream enforces on a whole stream.
func limitsOfStream(info *jetstream.StreamInfo) (limits []Limit) {
	state, drops := &info.State, info.Config.Discard != jetstream.DiscardNew
	if maxBytes := info.Config.MaxBytes; maxBytes > 0 {
		limits = append(limits, newLimit(stream.MaxBytes, state.Bytes, uint64(maxBytes), state.Msgs, drops))
	}
	if maxCount := info.Config.MaxMsgs; maxCount > 0 {
		limits = append(limits, newLimit(stream.MaxLength, state.Msgs, uint64(maxCount), state.Msgs, drops))
	}
	return limits
}

// AddLimits completes State.Limits with the limits that natstomp manages. It omits a MaxLengthBytes that it cannot
// measure in time.
func (m *Manager) AddLimits(ctx context.Context, listing Listing) {
	ctx, cancel := context.WithTimeout(ctx, measureLimitsTimeout)
	defer cancel()
	totalBytes, maxTotalBytes := uint64(m.totalBytes.Load()), uint64(m.cfg.MaxTotalBytes)
	stream.InParallel(listing.entries(), func(q *State) {
		if q.IsOperatorManaged {
			return
		}
		if q.Channel != "" {
			m.addLengthLimits(ctx, q)
		}
		if maxTotalBytes > 0 {
			q.Limits = append(q.Limits, Limit{Name: MaxTotalBytes, Used: totalBytes, Max: maxTotalBytes, IsReached: totalBytes >= maxTotalBytes})
		}
	})
}

func (m *Manager) addLengthLimits(ctx context.Context, q *State) {
	inEffect := m.cfg.Settings(q.Channel).Arguments(q.Arguments)
	q.HasMaxAge = inEffect.MessageTTL > 0
	if inEffect.MaxLength > 0 {
		q.Limits = append(q.Limits, newLimit(stream.MaxLength, q.MessageCount, uint64(inEffect.MaxLength), q.MessageCount, inEffect.DropsOverflow()))
	}
	if inEffect.MaxLengthBytes == 0 {
		return
	}
	var bodyBytes int64
	if q.MessageCount > 0 {
		known := m.table.get(q.Channel)
		if known == nil {
			return
		}
		var err error
		if bodyBytes, err = known.meter.bodyBytes(ctx); err != nil {
			return
		}
	}
	q.Limits = append(q.Limits, newLimit(stream.MaxLengthBytes, uint64(bodyBytes), uint64(inEffect.MaxLengthBytes), q.MessageCount, inEffect.DropsOverflow()))
}

// bodyBytes returns the total size of the bodies in the queue. If it cannot read them within bodyReadTimeout, it
// extrapolates from those that it has read, and the next call continues the work.
func (m *lengthMeter) bodyBytes(ctx context.Context) (total int64, err error) {
	err = m.withState(ctx, func(_ Arguments, info *jetstream.StreamInfo) error {
		ctx, cancel := context.WithTimeout(ctx, bodyReadTimeout)
		defer cancel()
		err := m.updatePages(ctx, &info.State)
		read := sum(m.pages)
		if total = read.BodyBytes; err != nil && read.Messages > 0 {
			total, err = read.BodyBytes*int64(info.State.Subjects[m.subject])/read.Messages, nil
		}
		return err
	})
	return total, err
}
