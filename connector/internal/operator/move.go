package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/router"
)

// moveTimeout limits how long one admin request spends moving messages.
const moveTimeout = 3 * time.Second

// targetRefusals are the errors with which a queue refuses a message that is moved to it.
var targetRefusals = []error{
	stream.ErrQueueFull, stream.ErrTooLarge, stream.ErrHeadersTooLarge, transaction.ErrEarlierTransactionWaits, transaction.ErrTooManyQueues,
	queue.ErrLimit, bridge.ErrDelayExceedsMaxAge, share.ErrQueues, broker.ErrStreamDamaged,
}

// parseMessageIDs parses the field "ids" of a request, and removes repetitions. It returns nil if the field is absent.
func parseMessageIDs(texts []string) (ids []stream.MessageID, err error) {
	if texts != nil && len(texts) == 0 || len(texts) > adminapi.MaxMessageIDs {
		return nil, badRequestError("ids must list 1 to %d messages, not %d", adminapi.MaxMessageIDs, len(texts))
	}
	for _, text := range texts {
		id, err := stream.ParseMessageID(text)
		if err != nil {
			return nil, badRequestError("%.40q is not a message ID: use the id that a peek shows", text)
		}
		if !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	return ids, nil
}

// MoveMessages implements admin.Server.
func (o *Operator) MoveMessages(ctx context.Context, name string, r adminapi.MoveRequest) (result adminapi.MoveResult, err error) {
	selection := transaction.Selection{Until: r.Until, MaxDepth: adminapi.MaxMoveDepth, TimeLimit: moveTimeout}
	switch selection.IDs, err = parseMessageIDs(r.IDs); {
	case err != nil:
		return result, err
	case r.To == "":
		return result, badRequestError(`"to" must name the queue to move the messages to`)
	case r.Limit != nil && r.IDs != nil:
		return result, badRequestError("limit and ids cannot be combined")
	case r.Limit != nil && *r.Limit < 1:
		return result, badRequestError("limit must be at least 1")
	case r.Limit != nil:
		selection.Limit = *r.Limit
	}
	source, err := o.resolveQueueForMove(ctx, name)
	if err != nil {
		return result, err
	}
	target, err := o.resolveQueueForMove(ctx, r.To)
	if err = cmp.Or(err, o.checkHost(target)); err != nil {
		return result, err
	}
	if source.Channel == target.Channel {
		return result, badRequestError("cannot move messages from queue %q to itself", name)
	}
	if p := permissionsOf(ctx); p.isTeam() {
		if err := cmp.Or(o.checkRemoval(p, source), p.checkQueue(authz.Write, target.Channel)); err != nil {
			return result, err
		}
		// As with a SEND, a new queue counts against the user's share, and the user cannot pose as another sender.
		selection.Owner, selection.DropsSender = share.OwnerForLogin(p.user, true), o.cfg.Env.VerifyUserID || o.cfg.Env.AddsUserID
		selection.Hidden = p.hiddenDeadLetters(source)
	}
	moved, err := o.redoLog.Move(ctx, source.Channel, target, selection)
	if errors.Is(err, transaction.ErrNoSource) {
		return result, mapQueueError(name, queue.ErrNotFound)
	}
	o.auditMove(ctx, "messages.moved", selection.IDs, moved, err, "queue", source.Channel, "to", target.Channel)
	return describeMove(moved, err, fmt.Sprintf("queue %q", r.To))
}

// auditMove records a move or a redrive, unless it has certainly moved nothing.
func (o *Operator) auditMove(ctx context.Context, event string, ids []stream.MessageID, moved transaction.MoveResult, err error, attrs ...any) {
	if !errors.Is(err, transaction.ErrCommitInDoubt) {
		err = nil // The count is exact after any other error.
	}
	if moved.MovedCount > 0 || err != nil {
		o.auditChange(ctx, event, err, append(attrs, "messages", moved.MovedCount, "ids", formatMessageIDs(ids))...)
	}
}

// formatMessageIDs returns the IDs separated by spaces.
func formatMessageIDs(ids []stream.MessageID) string {
	texts := make([]string, len(ids))
	for i, id := range ids {
		texts[i] = id.String()
	}
	return strings.Join(texts, " ")
}

// resolveQueueForMove is like resolveManagedQueue, but also rejects a session queue.
func (o *Operator) resolveQueueForMove(ctx context.Context, name string) (router.Route, error) {
	route, err := o.resolveManagedQueue(ctx, name)
	if err == nil && route.IsSessionQueue {
		err = conflictError("cannot move messages from or to %q because it is a session queue", name)
	}
	return route, err
}

// describeMove returns the response to a move or a redrive. If the target accepted some messages and then refused one,
// the response reports the accepted messages. The error is left to the next request. The caller thus gets an exact
// count.
func describeMove(moved transaction.MoveResult, err error, target string) (adminapi.MoveResult, error) {
	result := adminapi.MoveResult{
		MovedCount: moved.MovedCount, SkippedCount: moved.SkippedCount, MissingCount: moved.MissingCount,
		HasMore: moved.HasMoreMessages || err != nil, Until: moved.Until.UTC(),
	}
	switch {
	case err == nil:
		return result, nil
	case errors.Is(err, transaction.ErrTooDeep):
		return result, conflictError(adminapi.TooDeepText)
	case errors.Is(err, transaction.ErrCommitInDoubt) || !slices.ContainsFunc(targetRefusals, func(refusal error) bool { return errors.Is(err, refusal) }):
		return result, fmt.Errorf("the request failed after moving %d messages; none is lost, so repeat it later: %w", moved.MovedCount, err)
	case moved.MovedCount > 0:
		return result, nil
	}
	return result, conflictError("%s does not accept the next message: %v", target, err)
}

// resolveQueueForRedrive is like resolveManagedQueue, but rejects a session queue and accepts a virtual-topic queue.
func (o *Operator) resolveQueueForRedrive(ctx context.Context, name string) (router.Route, error) {
	if channel, isVirtual := o.cfg.Env.Router.VirtualQueueChannel(name); isVirtual && o.cfg.Node.IsStarted() {
		if !o.cfg.Env.Router.CanDeadLetter(channel) {
			return router.Route{}, badRequestError("%q has a dead-letter queue for each of its topics: name one of those", name)
		}
		return router.Route{Pattern: router.Queues, Channel: channel}, cmp.Or(permissionsOf(ctx).checkQueue(authz.Read, channel), o.checkMajority())
	}
	route, err := o.resolveManagedQueue(ctx, name)
	if err == nil && route.IsSessionQueue {
		err = conflictError("cannot redrive %q because it is a session queue, which has no dead letters", name)
	}
	return route, err
}

// Redrive implements admin.Server.
func (o *Operator) Redrive(ctx context.Context, name string, r adminapi.RedriveRequest) (result adminapi.RedriveResult, err error) {
	ids, err := parseMessageIDs(r.IDs)
	if err != nil {
		return result, err
	}
	route, err := o.resolveQueueForRedrive(ctx, name)
	if err == nil {
		err = o.checkRedrive(permissionsOf(ctx), route)
	}
	if err != nil {
		return result, err
	}
	selection := transaction.Selection{IDs: ids, Until: r.Until, MaxDepth: adminapi.MaxMoveDepth, TimeLimit: moveTimeout}
	selection.CanWrite = permissionsOf(ctx).canWrite
	moved, err := o.redoLog.Redrive(ctx, route.Channel, selection)
	if errors.Is(err, transaction.ErrNoSource) {
		// The queue has no dead-letter queue, so there are no messages to move. That is an error only if the queue
		// itself does not exist.
		result.MissingCount = len(ids)
		_, _, err = o.openQueue(ctx, name)
		return result, err
	}
	o.auditMove(ctx, "queue.redriven", ids, moved, err, "queue", route.Channel)
	result.IsShared = o.bridge.Queues.IsSharedDeadLetterQueue(route.Channel)
	result.MoveResult, err = describeMove(moved, err, "the original destination")
	return result, err
}

// DeleteMessages implements admin.Server.
func (o *Operator) DeleteMessages(ctx context.Context, name string, texts []string) (result adminapi.DeleteMessagesResult, err error) {
	if texts == nil {
		return result, badRequestError("ids must list the messages to delete; to delete all messages, purge the queue")
	}
	ids, err := parseMessageIDs(texts)
	if err != nil {
		return result, err
	}
	route, err := o.resolveManagedQueue(ctx, name)
	if err == nil {
		err = o.checkRemoval(permissionsOf(ctx), route)
	}
	if err == nil && !route.IsSessionQueue {
		err = mapQueueError(name, o.queueMonitor.CheckExists(ctx, route))
	}
	if err != nil {
		return result, err
	}
	defer o.bridge.Queues.BeginRemoval(route.Channel)()
	n, err := o.queueMonitor.DeleteMessages(ctx, route, ids)
	o.countRemoved(route, uint64(n))
	mayHaveDeleted := n > 0 || err != nil
	if mayHaveDeleted {
		o.auditChange(ctx, "messages.deleted", err, "queue", route.Channel, "messages", n, "ids", formatMessageIDs(ids))
	}
	if mayHaveDeleted && !route.IsSessionQueue {
		// The dispatcher must drop the deleted messages even if the request has ended.
		err = errors.Join(err, o.bridge.Dispatch.Flush(context.WithoutCancel(ctx), queue.StreamName(route.Channel), stream.DurableName, 0))
	}
	if err != nil {
		return result, fmt.Errorf("the request failed after deleting %d messages: %w", n, err)
	}
	return adminapi.DeleteMessagesResult{DeletedCount: n, MissingCount: len(ids) - n}, nil
}
