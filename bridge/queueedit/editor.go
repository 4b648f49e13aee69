// Package queueedit creates queues and changes their limits on behalf of an operator.
//
// The operator's values are stored in the metadata of the queue's stream (see queueargs.Overrides). One update of the
// stream changes them together with the limits that JetStream enforces. The caller then passes Result.Notice to
// Editor.Load on all nodes. A node that misses the notice reads the values when it next lists the queues.
//
// This package is not a supported API and may change in any release.
package queueedit

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queueargs"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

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

// Editor creates and changes queues. The routes that it is given must not be bound queues or session queues. Its
// methods are safe for concurrent use, also with the Editors of other nodes.
type Editor struct {
	bridge *bridge.Bridge
	broker *broker.Broker
}

// New returns an Editor.
func New(br *bridge.Bridge, b *broker.Broker) *Editor { return &Editor{bridge: br, broker: b} }

// Queue holds the values that are stored with a queue.
type Queue struct {
	Stored queueargs.Arguments
	// MaxBytes, MaxLength and MaxAge are the limits that JetStream enforces, or 0. If several nodes share the queue,
	// they can come from an earlier configuration.
	MaxBytes, MaxLength int64
	MaxAge              time.Duration
	// IsForeign is true if natstomp did not create the queue's stream. Such a queue cannot be changed.
	IsForeign bool
}

func queueOf(cfg *jetstream.StreamConfig) Queue {
	return Queue{
		Stored: queueargs.FromStream(cfg), MaxBytes: max(cfg.MaxBytes, 0), MaxLength: max(cfg.MaxMsgsPerSubject, 0), MaxAge: cfg.MaxAge,
		IsForeign: bridge.QueueChannel(cfg) == "",
	}
}

// Result describes a queue that was created or changed.
type Result struct {
	Queue
	// Notes are sentences about the effects that the operator should know of.
	Notes []string
	// DropsMessages is true if the queue was above a new drop-head limit.
	DropsMessages bool
	// Notice is the argument for Load on the other nodes.
	Notice []byte
}

// Get returns the values of a queue, or ErrNotFound.
func (e *Editor) Get(route router.Route) (Queue, error) {
	info, err := e.findStream(route)
	if err != nil {
		return Queue{}, err
	}
	return queueOf(&info.Config), nil
}

func (e *Editor) findStream(route router.Route) (*jetstream.StreamInfo, error) {
	s, err := e.bridge.Streams.FindStream(bridge.QueueStream(route.Channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, ErrNotFound
	}
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), nil
}

// Create creates a queue with the given overrides. It returns ErrExists, or fails like bridge.Bridge.EnsureQueue.
func (e *Editor) Create(route router.Route, overrides queueargs.Overrides) (Result, error) {
	if _, err := e.findStream(route); !errors.Is(err, ErrNotFound) {
		return Result{}, cmp.Or(err, ErrExists)
	}
	if err := checkAgainstSettings(e.bridge.SettingsOfQueue(route.Channel), queueargs.Overrides{}, overrides); err != nil {
		return Result{}, err
	}
	release, err := e.bridge.HoldQueue(route, overrides)
	if err != nil {
		return Result{}, err
	}
	defer release()
	info, err := e.findStream(route)
	if err != nil {
		return Result{}, err
	}
	if queueargs.FromStream(&info.Config).Overrides != overrides {
		return Result{}, ErrExists // A client or another operator was faster.
	}
	return e.finish(route, info, Result{})
}

// Change applies patch to the overrides of a queue. patch may be called several times. The errors that leave the queue
// unchanged wrap ErrNotFound, ErrRefused, ErrWouldDrop or stream.ErrNoStorage. After any other error, the change may
// have been made, and only Result.DropsMessages is set.
func (e *Editor) Change(ctx context.Context, route router.Route, patch func(*queueargs.Overrides), allowDrop bool) (Result, error) {
	info, err := e.findStream(route)
	if err != nil {
		return Result{}, err
	}
	if bridge.QueueChannel(&info.Config) != route.Channel {
		return Result{}, fmt.Errorf("%w, because natstomp did not create stream %s: use the nats CLI instead", ErrRefused, info.Config.Name)
	}
	e.bridge.LoadQueue(info) // Register the queue first, so that it is not treated as new and rejected by limits.queues.
	// An update during a deletion could make the stream accept messages again just before it is deleted.
	release, err := e.bridge.HoldQueue(route, queueargs.Overrides{})
	if err != nil {
		return Result{}, err
	}
	defer release()
	name, result := info.Config.Name, Result{}
	wasSent, wasSentBefore := false, false // whether an update was sent by any attempt, and by an earlier one
	err = e.bridge.Streams.Retry(func(attemptCtx context.Context) (err error) {
		wasSentBefore = wasSent
		info, err = e.bridge.UpdateStream(attemptCtx, name, func(current *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
			err := e.applyPatch(attemptCtx, route, patch, allowDrop, current, cfg, &result)
			if err != nil || queueargs.FromStream(cfg) == queueargs.FromStream(&current.Config) {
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
		return Result{DropsMessages: result.DropsMessages}, err
	}
	if result.DropsMessages { // JetStream does not tell a dispatcher about the messages that it has removed.
		if err := e.bridge.Dispatch.Flush(ctx, name, stream.DurableName, 0); err != nil {
			result.Notes = append(result.Notes, "The queue's dispatcher did not respond, and may still deliver dropped messages.")
		}
	}
	return e.finish(route, info, result)
}

// applyPatch changes cfg, and describes the effects in result. If the queue already has the values, applyPatch changes
// neither cfg nor result. That happens when an update is repeated after a lost response.
func (e *Editor) applyPatch(
	ctx context.Context, route router.Route, patch func(*queueargs.Overrides), allowDrop bool,
	current *jetstream.StreamInfo, cfg *jetstream.StreamConfig, result *Result,
) error {
	settings, previous := e.bridge.SettingsOfQueue(route.Channel), queueargs.FromStream(cfg)
	stored := previous
	patch(&stored.Overrides)
	if stored == previous {
		return nil
	}
	settings.MaxAge = cmp.Or(cfg.MaxAge, settings.MaxAge)
	if err := checkAgainstSettings(settings, previous.Overrides, stored.Overrides); err != nil {
		return err
	}
	if stored.Overrides.MaxBytes != previous.Overrides.MaxBytes {
		cfg.MaxBytes = cmp.Or(settings.StreamMaxBytes(stored.Overrides), -1)
		if err := checkMaxBytes(current, cfg.MaxBytes); err != nil {
			return err
		}
	}
	messageCount, err := e.countMessages(ctx, route)
	if err != nil {
		return err
	}
	before, after := settings.Arguments(previous), settings.Arguments(stored)
	*result = describeEffects(before, after, messageCount, int64(current.State.Bytes))
	if result.DropsMessages && !allowDrop {
		return fmt.Errorf("%w: %s, and overflow is drop-head", ErrWouldDrop, describeExcess(after, messageCount, int64(current.State.Bytes)))
	}
	if !hasSameLengthLimits(before, after) {
		after.ApplyMaxLength(cfg)
	}
	stored.Revision++
	cfg.Metadata[queueargs.MetadataKey] = stored.Encode()
	return nil
}

// checkAgainstSettings returns an error if a changed override cannot take effect because of the configuration.
func checkAgainstSettings(settings queueargs.Settings, previous, o queueargs.Overrides) error {
	switch {
	case settings.IsDeclared && o.Expires > 0 && o.Expires != previous.Expires:
		return fmt.Errorf("%w, because a queue that is listed in queues.declare or as a dead_letter_queue never expires", ErrRefused)
	case settings.MaxAge > 0 && o.MessageTTL != previous.MessageTTL && (o.MessageTTL == queueargs.None || o.MessageTTL > settings.MaxAge):
		return fmt.Errorf("%w, because max_age cannot be longer than the %v that queues.settings gave this queue", ErrRefused, settings.MaxAge)
	}
	return nil
}

// checkMaxBytes returns an error if JetStream might delete messages when the stream is given the size limit maxBytes.
func checkMaxBytes(info *jetstream.StreamInfo, maxBytes int64) error {
	if queueargs.CanSetMaxBytes(info, maxBytes, true) {
		return nil
	}
	return fmt.Errorf("%w, because lowering max_bytes to %d could delete messages: the queue (%d bytes) must either have "+
		"256 MiB to spare, or be at most half full and have received no message for a second; "+
		"to limit it now, set max_length_bytes with the overflow reject-publish",
		ErrRefused, maxBytes, info.State.Bytes)
}

// countMessages returns the number of messages in a queue, without the markers of transactions.
func (e *Editor) countMessages(ctx context.Context, route router.Route) (int64, error) {
	var info struct {
		broker.APIResponse
		State jetstream.StreamState `json:"state"`
	}
	err := e.broker.CallAPI(ctx, "STREAM.INFO."+bridge.QueueStream(route.Channel), map[string]any{"subjects_filter": route.Subject}, &info)
	return int64(info.State.Subjects[route.Subject]), err
}

// finish applies the queue's new values on this node and completes result.
func (e *Editor) finish(route router.Route, info *jetstream.StreamInfo, result Result) (_ Result, err error) {
	e.bridge.LoadQueue(info)
	result.Queue = queueOf(&info.Config)
	result.Notes = append(result.Notes, describeRisks(e.bridge.SettingsOfQueue(route.Channel), result.Stored)...)
	result.Notice, err = json.Marshal(jetstream.StreamInfo{Config: info.Config, Created: info.Created})
	return result, err
}

// Load makes this node apply the values in the Notice of a Result. It does not block.
func (e *Editor) Load(notice []byte) error {
	var info jetstream.StreamInfo
	if err := json.Unmarshal(notice, &info); err != nil {
		return err
	}
	e.bridge.LoadQueue(&info)
	return nil
}
