package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// CreateQueue implements admin.Server.
func (o *Operator) CreateQueue(ctx context.Context, name string, values adminapi.QueueSettingValues) (adminapi.QueueChange, error) {
	route, err := o.resolveEditableQueue(ctx, name)
	if err = cmp.Or(err, o.checkHost(route)); err != nil {
		return adminapi.QueueChange{}, err
	}
	patch, err := parseQueueSettings(values, o.cfg.Env.Limits.Body)
	if err != nil {
		return adminapi.QueueChange{}, err
	}
	var overrides queue.Overrides
	patch(&overrides)
	overrides.Expires = cmp.Or(overrides.Expires, queue.None) // An operator's queue stays until it is deleted.
	result, err := o.bridge.Queues.Create(route, overrides)
	if refusal := mapEditError(name, err); refusal != nil {
		return adminapi.QueueChange{}, refusal
	}
	o.auditChange(ctx, "queue.created", err, "queue", route.Channel, "settings", formatValues(values))
	if err != nil {
		return adminapi.QueueChange{}, fmt.Errorf("the request was not confirmed, but the queue may have been created: %w", err)
	}
	return o.announceQueue(ctx, route, result), nil
}

// ChangeQueue implements admin.Server.
func (o *Operator) ChangeQueue(ctx context.Context, name string, values adminapi.QueueSettingValues, allowDrop bool) (adminapi.QueueChange, error) {
	route, err := o.resolveEditableQueue(ctx, name)
	if err != nil {
		return adminapi.QueueChange{}, err
	}
	if len(values) == 0 {
		return adminapi.QueueChange{}, badRequestError("the request names no setting to change")
	}
	patch, err := parseQueueSettings(values, o.cfg.Env.Limits.Body)
	if err != nil {
		return adminapi.QueueChange{}, err
	}
	result, err := o.bridge.Queues.Change(ctx, route, patch, allowDrop)
	if refusal := mapEditError(name, err); refusal != nil {
		return adminapi.QueueChange{}, refusal
	}
	o.auditChange(ctx, "queue.changed", err, "queue", route.Channel, "settings", formatValues(values), "drops_messages", result.DropsMessages)
	if err != nil {
		return adminapi.QueueChange{}, fmt.Errorf("the change was not confirmed, but may have been made, so repeat it: %w", err)
	}
	return o.announceQueue(ctx, route, result), nil
}

// resolveEditableQueue is like resolveManagedQueue, but also rejects a session queue.
func (o *Operator) resolveEditableQueue(ctx context.Context, name string) (router.Route, error) {
	route, err := o.resolveManagedQueue(ctx, name)
	if err != nil {
		return route, err
	}
	if route.IsSessionQueue {
		return route, conflictError("%q is a session queue (see queues.sessions), which needs no creation and has the limits "+
			"queues.session_max_length and queues.session_max_bytes", name)
	}
	return route, nil
}

// mapEditError returns the response for an error of an edit that has left the queue unchanged. It returns
// nil for any other error.
func mapEditError(name string, err error) error {
	switch {
	case errors.Is(err, queue.ErrNotFound):
		return mapQueueError(name, err)
	case errors.Is(err, queue.ErrExists):
		return conflictError("queue %q already exists", name)
	case errors.Is(err, queue.ErrWouldDrop):
		return statusError(http.StatusPreconditionRequired, "%v", err)
	case errors.Is(err, queue.ErrRefused), errors.Is(err, broker.ErrStreamDamaged):
		return conflictError("%v", err)
	case errors.Is(err, stream.ErrNoStorage):
		return conflictError("NATS does not have enough storage to reserve max_bytes for queue %q", name)
	case errors.Is(err, queue.ErrLimit), errors.Is(err, queue.ErrStreamNameTaken):
		return conflictError("%v", clienterr.From(err))
	}
	return nil
}

// announceQueue makes all nodes apply the values of a queue that was created or changed, and returns the response.
func (o *Operator) announceQueue(ctx context.Context, route router.Route, result queue.EditResult) adminapi.QueueChange {
	change := adminapi.QueueChange{Name: route.Channel, Settings: o.describeSettings(route, result.Values), Notes: append([]string{}, result.Notes...)}
	_, unresponsiveNodes, err := requestFromAllNodes[bool](context.WithoutCancel(ctx), o, queueChangedRequestName, result.Notice)
	if err != nil {
		change.Notes = append(change.Notes, "The other nodes could not be notified. They apply the settings within a minute.")
	}
	change.UnresponsiveNodes = append([]string{}, unresponsiveNodes...)
	return change
}
