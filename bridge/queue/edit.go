package queue

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// This file creates queues and changes their limits on behalf of an operator. The routes must not be bound queues or
// session queues. Several nodes may make changes at the same time.
//
// The operator's values are stored in the metadata of the queue's stream (see Overrides). One update of the stream
// changes them together with the limits that JetStream enforces. The caller then passes EditResult.Notice to LoadChange
// on all nodes. A node that misses the notice reads the values when it next lists the queues.

var (
	// ErrNotFound means that the queue does not exist.
	ErrNotFound = errors.New("queue not found")
	// ErrExists means that a queue cannot be created because it exists.
	ErrExists = errors.New("queue already exists")
	// ErrRefused means that the queue cannot be given the new values.
	ErrRefused = errors.New("nothing was changed")
	// ErrWouldDrop means that the new limits would drop messages, and that the caller has not allowed that.
	ErrWouldDrop = errors.New("the change would drop the oldest messages")
)

// Values holds the values that are stored with a queue.
type Values struct {
	Stored Arguments
	// MaxBytes, MaxLength and MaxAge are the limits that JetStream enforces, or 0. If several nodes share the queue,
	// they can come from an earlier configuration.
	MaxBytes, MaxLength int64
	MaxAge              time.Duration
	// IsForeign is true if natstomp did not create the queue's stream. Such a queue cannot be changed.
	IsForeign bool
}

func valuesOf(cfg *jetstream.StreamConfig) Values {
	return Values{
		Stored: ArgumentsOfStream(cfg), MaxBytes: max(cfg.MaxBytes, 0), MaxLength: max(cfg.MaxMsgsPerSubject, 0), MaxAge: cfg.MaxAge,
		IsForeign: ChannelOfStream(cfg) == "",
	}
}

// EditResult describes a queue that was created or changed.
type EditResult struct {
	Values
	// Notes are sentences about the effects that the operator should know of.
	Notes []string
	// DropsMessages is true if the queue was above a new drop-head limit.
	DropsMessages bool
	// Notice is the argument for LoadChange on the other nodes.
	Notice []byte
}

// Values returns the values of a queue, or ErrNotFound.
func (m *Manager) Values(route router.Route) (Values, error) {
	info, err := m.findStream(route)
	if err != nil {
		return Values{}, err
	}
	return valuesOf(&info.Config), nil
}

func (m *Manager) findStream(route router.Route) (*jetstream.StreamInfo, error) {
	s, err := m.cfg.Streams.FindStream(StreamName(route.Channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), nil
}

// Create creates a queue with the given overrides. It returns ErrExists, or fails like Ensure.
func (m *Manager) Create(route router.Route, overrides Overrides) (EditResult, error) {
	if _, err := m.findStream(route); !errors.Is(err, ErrNotFound) {
		return EditResult{}, cmp.Or(err, ErrExists)
	}
	if err := checkAgainstSettings(m.Settings(route.Channel), Arguments{}, overrides); err != nil {
		return EditResult{}, err
	}
	release, err := m.hold(route, overrides)
	if err != nil {
		return EditResult{}, err
	}
	defer release()
	info, err := m.findStream(route)
	if err != nil {
		return EditResult{}, err
	}
	if ArgumentsOfStream(&info.Config).Overrides != overrides {
		return EditResult{}, ErrExists // A client or another operator was faster.
	}
	return m.finish(route, info, EditResult{})
}

// Change applies patch to the overrides of a queue. patch may be called several times. The errors that leave the queue
// unchanged wrap ErrNotFound, ErrRefused, ErrWouldDrop or stream.ErrNoStorage. After any other error, the change may
// have been made, and only EditResult.DropsMessages is set.
func (m *Manager) Change(ctx context.Context, route router.Route, patch func(*Overrides), allowDrop bool) (EditResult, error) {
	info, err := m.findStream(route)
	if err != nil {
		return EditResult{}, err
	}
	if ChannelOfStream(&info.Config) != route.Channel {
		return EditResult{}, fmt.Errorf("%w, because natstomp did not create stream %s: use the nats CLI instead", ErrRefused, info.Config.Name)
	}
	m.load(info) // Register the queue first, so that it is not treated as new and rejected by limits.queues.
	// An update during a deletion could make the stream accept messages again just before it is deleted.
	release, err := m.hold(route, Overrides{})
	if err != nil {
		return EditResult{}, err
	}
	defer release()
	name, result := info.Config.Name, EditResult{}
	wasSent, wasSentBefore := false, false // whether an update was sent by any attempt, and by an earlier one
	err = m.cfg.Streams.Retry(func(attemptCtx context.Context) (err error) {
		wasSentBefore = wasSent
		info, err = m.cfg.Locker.UpdateStream(attemptCtx, name, func(current *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
			err := m.applyPatch(attemptCtx, route, patch, allowDrop, current, cfg, &result)
			if err != nil || ArgumentsOfStream(cfg) == ArgumentsOfStream(&current.Config) {
				return err
			}
			if ctx.Err() != nil {
				return fmt.Errorf("%w, because NATS did not respond in time", ErrRefused)
			}
			wasSent = true
			return nil
		})
		return stream.WrapStorageError(err)
	})
	if err != nil && wasSentBefore {
		err = stream.ErrTimeout // The unconfirmed update may still be applied, whatever has refused the last attempt.
	}
	if err != nil {
		return EditResult{DropsMessages: result.DropsMessages}, err
	}
	if result.DropsMessages { // JetStream does not tell a dispatcher about the messages that it has removed.
		if err := m.cfg.Dispatch.Flush(ctx, name, stream.DurableName, 0); err != nil {
			result.Notes = append(result.Notes, "The queue's dispatcher did not respond, and may still deliver dropped messages.")
		}
	}
	return m.finish(route, info, result)
}

// applyPatch changes cfg, and describes the effects in result. If the queue already has the values, applyPatch changes
// neither cfg nor result. That happens when an update is repeated after a lost response.
func (m *Manager) applyPatch(
	ctx context.Context, route router.Route, patch func(*Overrides), allowDrop bool,
	current *jetstream.StreamInfo, cfg *jetstream.StreamConfig, result *EditResult,
) error {
	settings, previous := m.Settings(route.Channel), ArgumentsOfStream(cfg)
	stored := previous
	patch(&stored.Overrides)
	if stored == previous {
		return nil
	}
	settings.MaxAge = cmp.Or(cfg.MaxAge, settings.MaxAge)
	if err := checkAgainstSettings(settings, previous, stored.Overrides); err != nil {
		return err
	}
	if stored.Overrides.MaxBytes != previous.Overrides.MaxBytes {
		cfg.MaxBytes = cmp.Or(settings.StreamMaxBytes(stored.Overrides), -1)
	}
	messageCount, err := m.countMessages(ctx, route)
	if err != nil {
		return err
	}
	before, after := settings.Arguments(previous), settings.Arguments(stored)
	*result = describeEffects(before, after, messageCount, int64(current.State.Bytes))
	if result.DropsMessages && !allowDrop {
		return fmt.Errorf("%w: %s, and overflow is drop-head", ErrWouldDrop, describeExcess(after, messageCount, int64(current.State.Bytes)))
	}
	if !hasSameLengthLimits(before, after) {
		after.applyMaxLength(cfg)
	}
	if after.rejectsOverflow() && after.DeadLetterQueue != "" && describeExcess(after, messageCount, int64(current.State.Bytes)) != "" {
		stored.Overrides.Overflow = RejectPublish // Without its target, the queue could otherwise drop the excess.
	}
	stored.Revision++
	cfg.Metadata[argumentsMetadataKey] = stored.Encode()
	return nil
}

// checkAgainstSettings returns an error if a changed override cannot take effect because of the configuration.
func checkAgainstSettings(settings Settings, stored Arguments, o Overrides) error {
	switch previous := stored.Overrides; {
	case settings.isPermanent() && o.Expires > 0 && o.Expires != previous.Expires:
		return fmt.Errorf("%w, because a queue that is listed in queues.declare or as a dead_letter_queue never expires", ErrRefused)
	case settings.StreamMaxAge(stored) > 0 && o.MessageTTL != previous.MessageTTL && (o.MessageTTL == None || o.MessageTTL > settings.MaxAge):
		return fmt.Errorf("%w, because max_age cannot be longer than the %v that queues.settings gave this queue", ErrRefused, settings.MaxAge)
	}
	return nil
}

// countMessages returns the number of messages in a queue, without the markers of transactions.
func (m *Manager) countMessages(ctx context.Context, route router.Route) (int64, error) {
	var info struct {
		broker.APIResponse
		State jetstream.StreamState `json:"state"`
	}
	err := m.cfg.Broker.CallAPI(ctx, "STREAM.INFO."+StreamName(route.Channel), map[string]any{"subjects_filter": route.Subject}, &info)
	return int64(info.State.Subjects[route.Subject]), err
}

// finish applies the queue's new values on this node and completes result.
func (m *Manager) finish(route router.Route, info *jetstream.StreamInfo, result EditResult) (_ EditResult, err error) {
	m.load(info)
	result.Values = valuesOf(&info.Config)
	result.Notes = append(result.Notes, describeRisks(m.Settings(route.Channel), result.Stored)...)
	result.Notice, err = json.Marshal(jetstream.StreamInfo{Config: info.Config, Created: info.Created})
	return result, err
}

// LoadChange makes this node apply the values in the Notice of an EditResult. It does not block.
func (m *Manager) LoadChange(notice []byte) error {
	var info jetstream.StreamInfo
	if err := json.Unmarshal(notice, &info); err != nil {
		return err
	}
	m.load(&info)
	return nil
}

// hold keeps all nodes from deleting the route's queue until release is called. If the queue does not exist, it is
// created with the given overrides. hold blocks and fails like Ensure.
func (m *Manager) hold(route router.Route, overrides Overrides) (release func(), err error) {
	request := &ArgumentsRequest{Arguments: Arguments{Overrides: overrides}}
	q, err := m.addSubscription(route, "", request, false)
	if err != nil {
		return nil, err
	}
	return func() {
		m.trim(q) // The caller may have lowered a limit.
		m.removeSubscription(q)
	}, nil
}

// load makes this node apply the overrides in info, unless it knows of later ones. It does not block.
func (m *Manager) load(info *jetstream.StreamInfo) {
	m.registerDiscovered(info)
	if q := m.table.get(ChannelOfStream(&info.Config)); q != nil {
		q.activity.markUsed() // A new expiry counts from now.
		m.loadOverrides(q, info)
	}
}
