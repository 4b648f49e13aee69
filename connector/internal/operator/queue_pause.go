package operator

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// A pause is announced every pausePollInterval until all subscriptions have stopped, but at most for pauseTimeout.
const pausePollInterval, pauseTimeout = 20 * time.Millisecond, 10 * time.Second

// pauseNotice tells the nodes that a queue was paused or resumed.
type pauseNotice struct {
	storedtopic.DurableKey
	// Change is the queue.EditResult.Notice of a queue, and Metadata is that of the consumer of a virtual-topic queue.
	Change   []byte
	Metadata map[string]string
}

// SetQueuePaused implements admin.Server.
func (o *Operator) SetQueuePaused(ctx context.Context, name string, isPaused bool) (adminapi.QueuePause, error) {
	store, event := o.storeQueuePause, "queue.resumed"
	if _, isVirtual := o.cfg.Env.Router.VirtualQueueChannel(name); isVirtual {
		store = o.storeVirtualQueuePause
	}
	if isPaused {
		event = "queue.paused"
	}
	channel, notice, err := store(ctx, name, isPaused)
	if channel == "" {
		return adminapi.QueuePause{}, err
	}
	o.auditChange(ctx, event, err, "queue", channel)
	result := adminapi.QueuePause{Name: channel, IsPaused: isPaused}
	if err == nil {
		result.UnresponsiveNodes, err = o.announcePause(ctx, notice)
	}
	if err != nil {
		return adminapi.QueuePause{}, fmt.Errorf("the change was not confirmed, but may have been made, so repeat it: %w", err)
	}
	return result, nil
}

// storeQueuePause stores the pause of a queue. The channel is empty if the request was refused.
func (o *Operator) storeQueuePause(ctx context.Context, name string, isPaused bool) (channel string, notice pauseNotice, _ error) {
	route, err := o.resolveQueue(ctx, name)
	switch {
	case err != nil:
		return "", notice, err
	case route.IsSessionQueue:
		return "", notice, conflictError("%q is a session queue (see queues.sessions), which cannot be paused", name)
	case route.Binding != nil:
		return "", notice, conflictError("queue %q is bound to stream %s, which natstomp does not manage: use 'nats consumer pause' instead",
			name, route.Binding.Stream)
	}
	result, err := o.bridge.Queues.Change(ctx, route, func(o *queue.Overrides) { o.IsPaused = isPaused }, false)
	if refusal := mapEditError(name, err); refusal != nil {
		return "", notice, refusal
	}
	notice.Stream, notice.Consumer, notice.Change = queue.StreamName(route.Channel), stream.DurableName, result.Notice
	return route.Channel, notice, err
}

// storeVirtualQueuePause is like storeQueuePause, for the queue of a virtual topic.
func (o *Operator) storeVirtualQueuePause(ctx context.Context, name string, isPaused bool) (channel string, notice pauseNotice, _ error) {
	s, err := o.findDurable(ctx, name)
	if err != nil {
		return "", notice, err
	}
	notice.DurableKey = s.DurableKey
	notice.Metadata, err = o.bridge.StoredTopics.SetPaused(ctx, s.DurableKey, isPaused)
	return s.Name, notice, err
}

// announcePause makes all nodes apply a notice, and waits until those that respond have stopped their deliveries.
func (o *Operator) announcePause(ctx context.Context, notice pauseNotice) (unresponsiveNodes []string, _ error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), pauseTimeout)
	defer cancel()
	for ; ctx.Err() == nil; time.Sleep(pausePollInterval) {
		areDone, unresponsiveNodes, err := requestFromAllNodes[bool](ctx, o, pauseRequestName, encodeJSON(notice))
		if err != nil || !slices.Contains(areDone, false) {
			return unresponsiveNodes, err
		}
	}
	return nil, ctx.Err()
}

// applyPause applies a notice, and reports whether it has taken full effect on this node.
func (o *Operator) applyPause(notice *pauseNotice) bool {
	if notice.Change == nil {
		o.bridge.StoredTopics.LoadPause(notice.DurableKey, notice.Metadata)
	} else if o.bridge.Queues.LoadChange(notice.Change) != nil {
		return false
	}
	return !o.bridge.Streams.IsPausing(notice.Stream, notice.Consumer)
}
