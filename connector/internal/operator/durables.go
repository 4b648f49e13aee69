package operator

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
)

// durablePurgeTimeout limits how long one admin request spends purging a subscription.
const durablePurgeTimeout = 3 * time.Second

// attachedDurables lists the durable subscriptions that clients of one node are attached to.
type attachedDurables struct {
	Node string   `json:"node"`
	IDs  []string `json:"ids"`
}

func (o *Operator) localAttachedDurables() attachedDurables {
	attached := attachedDurables{Node: o.nodeGroup.Name()}
	for _, key := range o.bridge.StoredTopics.AttachedDurables() {
		attached.IDs = append(attached.IDs, key.ID())
	}
	return attached
}

// locateDurableClients returns the sorted names of the nodes on which clients are attached, by subscription ID.
func (o *Operator) locateDurableClients(ctx context.Context) (nodesByID map[string][]string, unresponsiveNodes []string, _ error) {
	perNode, unresponsiveNodes, err := requestFromAllNodes[attachedDurables](ctx, o, durablesRequestName, nil)
	nodesByID = map[string][]string{}
	for _, attached := range perNode {
		for _, id := range attached.IDs {
			nodesByID[id] = append(nodesByID[id], attached.Node)
		}
	}
	return nodesByID, unresponsiveNodes, err
}

// newAdminDurable returns the JSON form of s, given the result of locateDurableClients.
func newAdminDurable(s *storedtopic.Durable, nodesByID map[string][]string, now time.Time) adminapi.DurableSubscription {
	d := adminapi.DurableSubscription{
		ID: s.ID(), Kind: adminapi.KindDurable, Name: s.Name, Owner: s.Owner, ClientID: s.ClientID, Destination: s.Destination(),
		Selector: adminapi.ShortenSelector(s.Selector), Stream: s.Stream, Consumer: s.Consumer, MessageCount: s.Backlog,
		LastActiveAt: s.LastActiveAt, CreatedAt: s.CreatedAt, ExpiresSeconds: s.Expires.Seconds(), Host: s.Topic.Host().Name(),
	}
	d.Nodes = append([]string{}, nodesByID[d.ID]...)
	if s.IsVirtualQueue {
		d.Kind, d.Host = adminapi.KindVirtualQueue, router.HostOf(s.Name).Name()
	}
	if !s.OldestMessageAt.IsZero() {
		d.OldestMessageAt = &s.OldestMessageAt
	}
	if d.IsAttached = len(d.Nodes) > 0; d.IsAttached {
		d.LastActiveAt = now.UTC()
	} else if s.Backlog > 0 {
		d.Warning = adminapi.WarningNoConsumers
	}
	if d.IsPaused = s.IsPaused; d.IsPaused {
		d.Warning = adminapi.WarningPaused
	}
	return d
}

// listDurables returns the subscriptions that p may see, in no particular order. Only Subscriptions, OfflineCount and
// UnresponsiveNodes are set.
func (o *Operator) listDurables(ctx context.Context, p permissions) (adminapi.DurablePage, error) {
	nodesByID, unresponsiveNodes, err := o.locateDurableClients(ctx)
	if err != nil {
		return adminapi.DurablePage{}, err
	}
	listing, err := o.bridge.StoredTopics.ListDurables(ctx)
	if err != nil {
		return adminapi.DurablePage{}, err
	}
	all, now := make([]adminapi.DurableSubscription, 0, len(listing.Subscriptions)), time.Now()
	for i := range listing.Subscriptions {
		if s := &listing.Subscriptions[i]; p.canSeeDurable(s) {
			all = append(all, newAdminDurable(s, nodesByID, now))
			p.redactDurable(&all[len(all)-1])
		}
	}
	if p.isTeam() {
		listing.OfflineCount = 0
	}
	return adminapi.DurablePage{Subscriptions: all, OfflineCount: listing.OfflineCount, UnresponsiveNodes: unresponsiveNodes}, nil
}

// DurableSubscriptions implements admin.Server.
func (o *Operator) DurableSubscriptions(ctx context.Context, q admin.DurableQuery) (adminapi.DurablePage, error) {
	all, err := o.listDurables(ctx, permissionsOf(ctx))
	if err != nil {
		return adminapi.DurablePage{}, err
	}
	page := q.Page(all.Subscriptions)
	page.OfflineCount, page.UnresponsiveNodes = all.OfflineCount, all.UnresponsiveNodes
	return page, nil
}

// findDurable returns the subscription with the given ID, or the virtual-topic queue with that name or destination.
// A subscription that the caller may not see is reported like one that does not exist.
func (o *Operator) findDurable(ctx context.Context, id string) (*storedtopic.Durable, error) {
	if !o.cfg.Node.IsStarted() {
		return nil, ErrNotStarted
	}
	matches := func(key storedtopic.DurableKey) bool { return strings.EqualFold(key.ID(), id) }
	if channel, isVirtual := o.cfg.Env.Router.VirtualQueueChannel(id); isVirtual {
		consumer := storedtopic.VirtualQueueConsumer(channel)
		matches = func(key storedtopic.DurableKey) bool { return key.Consumer == consumer }
	} else if strings.ContainsAny(id, "*>#,/") {
		return nil, badRequestError("%q is not the ID of one subscription: use an ID from 'natstomp subscriptions ls'", id)
	}
	s, err := o.bridge.StoredTopics.LookUpDurable(ctx, matches)
	if err == nil && !permissionsOf(ctx).canSeeDurable(&s) {
		err = storedtopic.ErrNoDurable
	}
	return &s, mapDurableError(id, err)
}

// mapDurableError converts storedtopic.ErrNoDurable to a 404 error and returns other errors unchanged.
func mapDurableError(id string, err error) error {
	if errors.Is(err, storedtopic.ErrNoDurable) {
		return notFoundError("subscription %q not found: use an ID from 'natstomp subscriptions ls'", id)
	}
	return err
}

// DurableSubscription implements admin.Server.
func (o *Operator) DurableSubscription(ctx context.Context, id string) (adminapi.DurableDetail, error) {
	const maxConnections = 1_000
	s, err := o.findDurable(ctx, id)
	if err != nil {
		return adminapi.DurableDetail{}, err
	}
	nodesByID, unresponsiveNodes, err := o.locateDurableClients(ctx)
	if err != nil {
		return adminapi.DurableDetail{}, err
	}
	detail := adminapi.DurableDetail{
		DurableSubscription: newAdminDurable(s, nodesByID, time.Now()), Subscribers: []adminapi.QueueSubscriber{}, UnresponsiveNodes: unresponsiveNodes,
	}
	p := permissionsOf(ctx)
	p.redactDurable(&detail.DurableSubscription)
	if !detail.IsAttached {
		return detail, nil
	}
	q := admin.ConnectionQuery{AllNodes: true, DurableID: detail.ID, SortKey: "unacked", Limit: maxConnections}
	page, err := o.Connections(ctx, q)
	detail.Subscribers = p.redactSubscribers(q.Subscribers(page.Connections))
	for _, subscriber := range detail.Subscribers {
		detail.Unacked += subscriber.Unacked
	}
	return detail, err
}

// PurgeDurable implements admin.Server.
func (o *Operator) PurgeDurable(ctx context.Context, id string, lastSeq uint64) (adminapi.DurablePurgeResult, error) {
	s, err := o.findDurable(ctx, id)
	if err == nil && s.IsPaused && permissionsOf(ctx).isTeam() {
		err = errPausedForTeams
	}
	if err != nil {
		return adminapi.DurablePurgeResult{}, err
	}
	purged, err := o.bridge.StoredTopics.PurgeDurable(ctx, s, lastSeq, durablePurgeTimeout)
	o.auditDurable(ctx, "subscription.purged", err, s, purged.Count)
	return adminapi.DurablePurgeResult{RemovedCount: purged.Count, HasMore: purged.HasMore, LastSeq: purged.LastSeq}, mapDurableError(id, err)
}

// DeleteDurable implements admin.Server. It refuses to delete a subscription that has an attached client, because that
// client would reconnect and create the subscription again.
func (o *Operator) DeleteDurable(ctx context.Context, id string) (uint64, error) {
	s, err := o.findDurable(ctx, id)
	if err == nil && s.IsVirtualQueue && permissionsOf(ctx).isTeam() {
		err = forbiddenError("only an administrator can delete the queue of a virtual topic")
	}
	if err != nil {
		return 0, err
	}
	nodesByID, unresponsiveNodes, err := o.locateDurableClients(ctx)
	switch nodes := nodesByID[s.ID()]; {
	case err != nil:
		return 0, err
	case len(nodes) > 0:
		return 0, conflictError("cannot delete subscription %s because it has consumers on %s: disconnect them first, or purge the subscription instead",
			s.ID(), strings.Join(nodes, ", "))
	case len(unresponsiveNodes) > 0:
		return 0, conflictError("cannot delete subscription %s because it may have consumers on nodes that did not respond: %s",
			s.ID(), strings.Join(unresponsiveNodes, ", "))
	}
	// The deletion must finish even if the caller hangs up, or the backlog could stay in the stream.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), stream.APITimeout)
	defer cancel()
	err = o.bridge.StoredTopics.RemoveDurable(ctx, s)
	o.auditDurable(ctx, "subscription.deleted", err, s, s.Backlog)
	return s.Backlog, mapDurableError(id, err)
}

func (o *Operator) auditDurable(ctx context.Context, event string, err error, s *storedtopic.Durable, messageCount uint64) {
	o.auditChange(ctx, event, err, "subscription", s.ID(), "name", s.Name, "owner", s.Owner, "destination", s.Destination(), "messages", messageCount)
}

// scanDurables returns the totals over all subscriptions.
func (o *Operator) scanDurables(ctx context.Context) (*metrics.DurableTotals, error) {
	all, err := o.listDurables(ctx, permissions{})
	return metrics.SumDurables(all.Subscriptions), err
}

// perDurableMetrics returns the maxObjectSeries subscriptions with the largest backlogs.
func (o *Operator) perDurableMetrics(ctx context.Context) ([]adminapi.DurableSubscription, error) {
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	all, err := o.listDurables(ctx, permissions{})
	series := all.Subscriptions
	slices.SortFunc(series, func(a, b adminapi.DurableSubscription) int {
		return cmp.Or(cmp.Compare(b.MessageCount, a.MessageCount), cmp.Compare(a.ID, b.ID))
	})
	return series[:min(len(series), maxObjectSeries)], err
}
