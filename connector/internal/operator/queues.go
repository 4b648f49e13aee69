package operator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/connector/safetext"
	"github.com/natstomp/natstomp/router"
)

const (
	// dispatchStatusTimeout limits the wait for the node that dispatches a queue to report its state.
	dispatchStatusTimeout = 2 * time.Second
)

// newMonitor creates the monitor that reads the state of the queues from NATS, including the queues that are bound to
// existing streams.
func (o *Operator) newMonitor() (*queue.Monitor, error) {
	cfg := queue.MonitorConfig{
		Broker: o.broker, Router: o.cfg.Env.Router,
		HasSessionQueues: o.bridge.SessionQueues.IsEnabled(), SessionMaxBytes: uint64(o.cfg.Env.Queues.SessionMaxBytes),
	}
	for _, binding := range o.cfg.Destinations.Bindings {
		if binding.Consumer == "" {
			continue // Without a JetStream consumer, the binding can only be sent to, so it is not listed as a queue.
		}
		route, err := o.cfg.Env.Router.Parse(binding.Destination, router.Send)
		if err != nil {
			return nil, err
		}
		if route.Pattern == router.Queues {
			cfg.BoundQueueRoutes = append(cfg.BoundQueueRoutes, route)
		}
	}
	return queue.NewMonitor(cfg), nil
}

// queueUsage counts the traffic and the consumers of a queue on one node, and their unacked messages.
type queueUsage struct {
	stream.Totals
	Consumers int `json:"consumers"`
	Unacked   int `json:"unacked"`
	// WithSelector counts the consumers that have a selector, and Stalled those that have stopped acking.
	WithSelector int `json:"with_selector,omitempty"`
	Stalled      int `json:"stalled,omitempty"`
}

// addConsumer counts a subscription to the queue.
func (u *queueUsage) addConsumer(s *adminapi.Subscription) {
	u.Consumers++
	u.Unacked += s.Unacked
	if s.Selector != "" {
		u.WithSelector++
	}
	if s.IsStalled {
		u.Stalled++
	}
}

// localQueueUsage returns the usage of each queue by the clients of this node, keyed by channel. All session queues
// share the entry sessionQueuesUsageKey. Browsers do not count as consumers.
func (o *Operator) localQueueUsage(request string) map[string]queueUsage {
	usage := map[string]queueUsage{sessionQueuesUsageKey: {Totals: o.bridge.SessionQueues.Totals()}}
	for channel, totals := range o.bridge.Queues.Totals() {
		usage[channel] = queueUsage{Totals: totals}
	}
	if request == totalsOnly {
		return usage
	}
	for _, c := range o.cfg.Sessions.Connections() {
		for _, s := range c.Subscriptions {
			if s.Pattern == router.Queues.String() && !s.IsQueueBrowser {
				key := s.Channel
				if s.IsSessionQueue {
					key = sessionQueuesUsageKey
				}
				u := usage[key]
				u.addConsumer(&s)
				usage[key] = u
			}
		}
	}
	return usage
}

// Queues implements admin.Server.
func (o *Operator) Queues(ctx context.Context) (adminapi.QueueList, error) {
	list, err := o.describeQueues(ctx)
	o.confirmUnmatched(ctx, list.Queues)
	if permissionsOf(ctx).isTeam() {
		list.SessionQueues, list.OfflineStreams = nil, []string{}
	}
	return list, err
}

// describeQueues returns all queues that the sender of the request may read. The caller must pass those that it reports
// to confirmUnmatched.
func (o *Operator) describeQueues(ctx context.Context) (adminapi.QueueList, error) {
	report, baseline, err := o.readQueuesWithBaseline(ctx)
	if err != nil {
		return adminapi.QueueList{}, err
	}
	listing, p := report.Listing, permissionsOf(ctx)
	states := p.visibleQueues(listing.Queues)
	list := adminapi.QueueList{
		Queues:                  make([]adminapi.Queue, 0, len(states)),
		SessionQueues:           summarizeSessionQueues(listing.Sessions, baseline, report.usage),
		UnresponsiveNodes:       report.unresponsiveNodes,
		UnresponsiveNATSServers: append([]string{}, listing.AbsentServers()...),
		OfflineStreams:          append([]string{}, listing.OfflineStreams...),
	}
	usage := make([]queueUsage, len(states))
	for i := range states {
		usage[i] = report.usage.counts.sum(states[i].Channel)
		q := o.describeQueue(&states[i], &usage[i])
		q.InPerSecond, q.OutPerSecond = queueRates(q.Name, baseline, report.usage)
		list.Queues = append(list.Queues, q)
	}
	o.countDeadLetters(list.Queues)
	for i := range list.Queues {
		list.Queues[i].Warning = queueWarning(&list.Queues[i], &usage[i])
		p.redactQueue(&list.Queues[i])
	}
	return list, nil
}

// describeQueue returns the JSON form of a queue, without its rates, its warning and the fields that depend on other
// queues.
func (o *Operator) describeQueue(state *queue.State, usage *queueUsage) adminapi.Queue {
	q := adminapi.Queue{
		Name: state.Channel, Host: router.HostOf(state.Channel).Name(), Destination: queueDestination(state.Channel),
		Stream: state.Stream, Consumer: state.Consumer, IsBoundToExistingStream: state.IsOperatorManaged,
		MessageCount: state.MessageCount, Bytes: state.Bytes, MaxBytes: state.MaxBytes,
		DeadLetterQueue: o.deadLetterQueueOf(state), IsPaused: state.Arguments.Overrides.IsPaused, Arguments: map[string]string{},
		SubscriberCount: usage.Consumers, Unacked: usage.Unacked,
	}
	describeLimits(&q, state)
	q.Losses = o.losses.of(q.Name)
	if !state.IsOperatorManaged {
		q.Arguments = o.bridge.Queues.Settings(q.Name).Arguments(state.Arguments).BySettingName()
	}
	if !state.OldestMessageAt.IsZero() {
		q.OldestMessageAt = &state.OldestMessageAt
	}
	if replicas := state.Replicas(); len(replicas) > 1 {
		for _, r := range replicas {
			q.Replicas = append(q.Replicas, adminapi.QueueReplica(r))
		}
	}
	q.Waiting = countWaiting(&q)
	return q
}

// countWaiting returns the number of a queue's messages that no STOMP client holds.
func countWaiting(q *adminapi.Queue) uint64 {
	// Clients may still hold messages that were purged or have expired.
	return q.MessageCount - min(uint64(q.Unacked), q.MessageCount)
}

// queueDestination returns the STOMP destination of a queue's channel, for example /queue/a/b for a.b.
func queueDestination(channel string) string {
	return router.Route{Pattern: router.Queues}.Prefix() + strings.ReplaceAll(channel, ".", "/")
}

// resolveQueue returns the route of a queue or session queue. name is either its channel or its destination. The
// caller must be allowed to read the queue.
func (o *Operator) resolveQueue(ctx context.Context, name string) (router.Route, error) {
	if !o.cfg.Node.IsStarted() {
		return router.Route{}, ErrNotStarted
	}
	route, err := resolve.QueueRoute(o.cfg.Env.Router, name)
	if channel, isVirtual := o.cfg.Env.Router.VirtualQueueChannel(name); isVirtual {
		err = fmt.Errorf("%q is the queue of a virtual topic, which natstomp manages as a subscription; run: natstomp subscriptions show %s",
			name, safetext.QuoteArguments(channel))
	}
	if err != nil {
		return route, badRequestError("%v", err)
	}
	return o.bridge.ResolveQueue(route), cmp.Or(permissionsOf(ctx).checkQueue(authz.Read, route.Channel), o.checkMajority())
}

// resolveManagedQueue is like resolveQueue, but rejects a queue that is bound to an existing stream. Operators may
// modify only the queues that natstomp manages.
func (o *Operator) resolveManagedQueue(ctx context.Context, name string) (router.Route, error) {
	route, err := o.resolveQueue(ctx, name)
	if err == nil && route.Binding != nil {
		err = conflictError("queue %q is bound to stream %s, which natstomp does not manage: use the nats CLI instead",
			name, route.Binding.Stream)
	}
	return route, err
}

// checkHost refuses a destination for new messages that no client could read, because its host is not configured.
func (o *Operator) checkHost(route router.Route) error {
	if err := o.cfg.Env.Router.CheckHost(route.Channel); err != nil {
		return badRequestError("%v", err)
	}
	return nil
}

// mapQueueError converts queue.ErrNotFound to a 404 error and returns other errors unchanged.
func mapQueueError(name string, err error) error {
	if errors.Is(err, queue.ErrNotFound) {
		return notFoundError("queue %q not found", name)
	}
	return err
}

// Queue implements admin.Server.
func (o *Operator) Queue(ctx context.Context, name string) (adminapi.QueueDetail, error) {
	route, err := o.resolveQueue(ctx, name)
	if err != nil {
		return adminapi.QueueDetail{}, err
	}
	if route.IsSessionQueue {
		detail, err := o.describeSessionQueue(ctx, route)
		detail.Backlog = []adminapi.QueueSample{currentSample(&detail.Queue)}
		o.limitQueueDetail(permissionsOf(ctx), route, &detail)
		return detail, err
	}
	streamName, consumerName := queue.StreamName(route.Channel), stream.DurableName
	if route.Binding != nil {
		streamName, consumerName = route.Binding.Stream, route.Binding.Consumer
	}
	dispatch := o.describeDispatch(ctx, streamName, consumerName)
	list, err := o.describeQueues(ctx)
	if err != nil {
		return adminapi.QueueDetail{}, err
	}
	index, found := slices.BinarySearchFunc(list.Queues, route.Channel, func(q adminapi.Queue, channel string) int {
		return cmp.Compare(q.Name, channel)
	})
	if slices.Contains(list.OfflineStreams, streamName) {
		return adminapi.QueueDetail{}, statusError(http.StatusServiceUnavailable, "queue %q is offline, because no NATS server responds for stream %s", name, streamName)
	}
	if !found {
		return adminapi.QueueDetail{}, mapQueueError(name, queue.ErrNotFound)
	}
	o.confirmUnmatched(ctx, list.Queues[index:index+1])
	detail := adminapi.QueueDetail{Queue: list.Queues[index], Dispatch: dispatch}
	detail.Backlog = append(o.backlog.ofQueue(route.Channel), currentSample(&detail.Queue))
	if detail.Settings, err = o.readSettings(route); err != nil {
		return adminapi.QueueDetail{}, err
	}
	// A dispatcher does not learn that messages were purged or have expired while they are set aside.
	detail.Dispatch.SetAside = min(detail.Dispatch.SetAside, max(int(detail.Waiting)-detail.Dispatch.InWindow, 0))
	detail.Subscribers, detail.UnresponsiveNodes, err = o.listSubscribers(ctx, route.Channel)
	o.limitQueueDetail(permissionsOf(ctx), route, &detail)
	return detail, err
}

// listSubscribers returns the consumers of a queue on all nodes, those with the most unacked messages first.
func (o *Operator) listSubscribers(ctx context.Context, channel string) (_ []adminapi.QueueSubscriber, unresponsiveNodes []string, _ error) {
	const maxConnections = 1_000
	q := admin.ConnectionQuery{AllNodes: true, Queue: channel, SortKey: "unacked", Limit: maxConnections}
	page, err := o.Connections(ctx, q)
	return permissionsOf(ctx).redactSubscribers(q.Subscribers(page.Connections)), page.UnresponsiveNodes, err
}

// describeDispatch returns the state of a queue's dispatcher. If that state cannot be read, for example because the
// dispatching node has just died, the mode is adminapi.ModeUnknown.
func (o *Operator) describeDispatch(ctx context.Context, streamName, consumer string) adminapi.QueueDispatch {
	ctx, cancel := context.WithTimeout(ctx, dispatchStatusTimeout)
	defer cancel()
	status, err := o.bridge.Dispatch.Status(ctx, streamName, consumer)
	switch {
	case err != nil:
		o.cfg.Env.Logs.Log.Debug("failed to read the state of a dispatcher", "stream", streamName, "err", err)
		return adminapi.QueueDispatch{Mode: adminapi.ModeUnknown}
	case !status.IsDispatched:
		return adminapi.QueueDispatch{Mode: adminapi.ModePlain}
	}
	return adminapi.QueueDispatch{
		Mode: adminapi.ModeDispatched, Node: status.Node, IsExclusive: status.IsExclusive, MaxPriority: status.MaxPriority,
		GroupCount: status.Groups, InWindow: status.Waiting, SetAside: status.SetAside,
	}
}

// PurgeQueue implements admin.Server.
func (o *Operator) PurgeQueue(ctx context.Context, name string) (uint64, error) {
	route, err := o.resolveManagedQueue(ctx, name)
	if err == nil {
		err = o.checkRemoval(permissionsOf(ctx), route)
	}
	if err != nil {
		return 0, err
	}
	defer o.bridge.Queues.BeginRemoval(route.Channel)()
	n, err := o.queueMonitor.Purge(ctx, route, permissionsOf(ctx).hiddenDeadLetters(route))
	if errors.Is(err, queue.ErrHasHiddenMessages) {
		return 0, forbiddenError("%v: delete the other messages by their IDs, or ask an administrator", queue.ErrHasHiddenMessages)
	}
	o.countRemoved(route, n)
	if !errors.Is(err, queue.ErrNotFound) {
		o.auditChange(ctx, "queue.purged", err, "queue", route.Channel, "messages", n)
	}
	if err != nil {
		return 0, mapQueueError(name, err)
	}
	if route.IsSessionQueue {
		return n, nil // A session queue has no dispatcher.
	}
	if err := o.bridge.Dispatch.Flush(ctx, queue.StreamName(route.Channel), stream.DurableName, 0); err != nil {
		return n, fmt.Errorf("the queue was purged, but its dispatcher may still deliver purged messages, so purge it again: %w", err)
	}
	return n, nil
}

// countRemoved adds the messages that an operator has purged or deleted to the totals of their queue.
func (o *Operator) countRemoved(route router.Route, count uint64) {
	if route.IsSessionQueue {
		o.bridge.SessionQueues.CountRemoved(count)
	} else {
		o.bridge.Queues.CountRemoved(route.Channel, count)
	}
}

// DeleteQueue implements admin.Server. It refuses to delete a queue that is declared in the configuration or has
// consumers, because that queue would be recreated.
func (o *Operator) DeleteQueue(ctx context.Context, name string) (uint64, error) {
	route, err := o.resolveManagedQueue(ctx, name)
	if err != nil {
		return 0, err
	}
	if route.IsSessionQueue {
		return 0, conflictError("cannot delete %q because it is a session queue, which is emptied 30 seconds after its subscriber has left: "+
			"to remove its messages now, purge it", name)
	}
	if o.cfg.Env.DeclaredQueues[route.Channel] {
		return 0, conflictError("cannot delete queue %q because it is listed in queues.declare or as a dead_letter_queue: remove it from that setting first, or purge it instead", name)
	}
	q, err := o.Queue(ctx, name)
	if err != nil {
		return 0, err
	}
	if q.SubscriberCount > 0 {
		return 0, conflictError("cannot delete queue %q because it has consumers: disconnect them first, or purge the queue instead", name)
	}
	purgedCount, err := o.purgeAndDelete(ctx, name, route)
	o.auditChange(ctx, "queue.deleted", err, "queue", route.Channel, "messages", purgedCount)
	return purgedCount, err
}

// purgeAndDelete purges a queue, because only an empty queue can be deleted, and deletes it. If a new message arrives
// in between, it repeats both steps. It returns the number of purged messages even if it fails.
func (o *Operator) purgeAndDelete(ctx context.Context, name string, route router.Route) (purgedCount uint64, _ error) {
	if err := o.redoLog.AwaitCleanup(ctx, queue.StreamName(route.Channel)); err != nil {
		return 0, fmt.Errorf("waiting for the queue's transactions: %w", err)
	}
	defer o.bridge.Queues.BeginRemoval(route.Channel)()
	for range 5 {
		n, err := o.queueMonitor.Purge(ctx, route, "")
		o.countRemoved(route, n)
		if err != nil {
			return purgedCount, mapQueueError(name, err)
		}
		purgedCount += n
		// A dispatcher outlives its last consumer. Its pull would make the queue look as if a NATS client used it.
		if err = o.bridge.Dispatch.Flush(ctx, queue.StreamName(route.Channel), stream.DurableName, 0); err == nil {
			err = o.bridge.Queues.Delete(route)
		}
		if err == nil {
			return purgedCount, nil
		}
		if !errors.Is(err, queue.ErrInUse) {
			return purgedCount, fmt.Errorf("the queue was purged but could not be deleted: %w", err)
		}
	}
	return purgedCount, conflictError("queue %q was purged but not deleted, because a STOMP or NATS client is still using it", name)
}
