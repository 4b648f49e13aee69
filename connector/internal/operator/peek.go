package operator

import (
	"cmp"
	"context"
	"slices"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/router"
)

// messageSource is a queue or a subscription whose messages can be read without consuming them.
type messageSource struct {
	name      string                   // the queue's channel, or the subscription's name
	durableID string                   // set for a subscription
	hasIDs    bool                     // a move or delete request can choose its messages
	route     router.Route             // set for a queue
	hidden    router.HiddenDeadLetters // the messages that browse skips
	// isDeadLetterSource limits the source to the dead letters of the queue origin, or of any queue if that is empty.
	isDeadLetterSource bool
	origin             string
	browse             func(firstSeq uint64, r stream.BrowseReceiver) (*stream.Browser, error)
}

// peekOptions returns the options for the MESSAGE frames that operators see.
func (o *Operator) peekOptions(destination string) message.DeliveryOptions {
	return message.DeliveryOptions{
		Version: frame.V12, Destination: destination, ShowHost: true, ShowStorageTime: true, ShowPastDeadline: true, IsJMS: o.cfg.Env.IsJMS,
	}
}

// queueSource returns the source for the messages of a queue that the caller may read.
func (o *Operator) queueSource(ctx context.Context, route router.Route) messageSource {
	opts := o.peekOptions(queueDestination(route.Channel))
	opts.Hidden = permissionsOf(ctx).hiddenDeadLetters(route)
	browse := func(firstSeq uint64, r stream.BrowseReceiver) (*stream.Browser, error) {
		return o.bridge.Queues.Browse(queue.BrowseRequest{Route: route, Start: stream.StartPosition{Sequence: firstSeq}, DeliveryOptions: opts, Receiver: r})
	}
	return messageSource{name: route.Channel, route: route, hasIDs: route.Binding == nil, hidden: opts.Hidden, browse: browse}
}

func (o *Operator) durableSource(s *storedtopic.Durable) messageSource {
	opts := o.peekOptions("")
	opts.Defaults = o.cfg.Env.MessageDefaults
	return messageSource{name: s.Name, durableID: s.ID(), browse: func(firstSeq uint64, r stream.BrowseReceiver) (*stream.Browser, error) {
		return o.bridge.StoredTopics.BrowseDurable(s, firstSeq, opts, r)
	}}
}

// openQueue returns the source for an existing queue of any kind, including the queue of a virtual topic.
func (o *Operator) openQueue(ctx context.Context, name string) (_ messageSource, isSessionQueue bool, _ error) {
	if _, isVirtual := o.cfg.Env.Router.VirtualQueueChannel(name); isVirtual {
		s, err := o.findDurable(ctx, name)
		if err != nil {
			return messageSource{}, false, err
		}
		return o.durableSource(s), false, nil
	}
	route, err := o.resolveQueue(ctx, name)
	if err == nil && route.Binding == nil && !route.IsSessionQueue {
		err = mapQueueError(name, o.queueMonitor.CheckExists(ctx, route))
	}
	return o.queueSource(ctx, route), route.IsSessionQueue, err
}

// PeekMessages implements admin.Server.
func (o *Operator) PeekMessages(ctx context.Context, name string, q admin.MessageQuery) (adminapi.MessageList, error) {
	source, _, err := o.openQueue(ctx, name)
	if err != nil {
		return adminapi.MessageList{}, err
	}
	return o.peek(ctx, q, []any{"queue", source.name}, source)
}

// PeekDurable implements admin.Server.
func (o *Operator) PeekDurable(ctx context.Context, id string, q admin.MessageQuery) (adminapi.MessageList, error) {
	s, err := o.findDurable(ctx, id)
	if err != nil {
		return adminapi.MessageList{}, err
	}
	return o.peek(ctx, q, []any{"subscription", s.ID()}, o.durableSource(s))
}

// PeekDeadLetters implements admin.Server.
func (o *Operator) PeekDeadLetters(ctx context.Context, name string, q admin.MessageQuery) (adminapi.MessageList, error) {
	route, err := o.resolveQueueForRedrive(ctx, name)
	if err != nil {
		return adminapi.MessageList{}, err
	}
	channels, origin, err := o.redoLog.RedriveSources(route.Channel)
	if err != nil {
		return adminapi.MessageList{}, err
	}
	if p := permissionsOf(ctx); slices.ContainsFunc(channels, func(channel string) bool { return !p.canReadQueue(channel) }) {
		return adminapi.MessageList{}, forbiddenError("access denied, no permission to read the dead-letter queues of %q", name)
	}
	sources := o.queueSources(ctx, channels)
	for i := range sources {
		sources[i].isDeadLetterSource, sources[i].origin = true, origin
	}
	list, err := o.peek(ctx, q, []any{"queue", route.Channel}, sources...)
	if err == nil && q.Cursor == "" && list.ExaminedCount == 0 && !list.HasMore {
		_, _, err = o.openQueue(ctx, name)
	}
	return list, err
}

// queueSources returns the sources for the queues with the given channels.
func (o *Operator) queueSources(ctx context.Context, channels []string) (sources []messageSource) {
	for _, channel := range channels {
		// Parsing fails for a queue whose name has since become that of a virtual topic's queue.
		if route, err := o.cfg.Env.Router.ParseQueueName(channel); err == nil {
			sources = append(sources, o.queueSource(ctx, route))
		}
	}
	return sources
}

// SearchQueues implements admin.Server. It leaves out session queues, which cannot be listed.
func (o *Operator) SearchQueues(ctx context.Context, q admin.MessageQuery) (adminapi.MessageList, error) {
	if !o.cfg.Node.IsStarted() {
		return adminapi.MessageList{}, ErrNotStarted
	}
	if err := o.checkMajority(); err != nil {
		return adminapi.MessageList{}, err
	}
	queues, err := o.queueMonitor.List(ctx)
	if err != nil {
		return adminapi.MessageList{}, err
	}
	durables, err := o.bridge.StoredTopics.ListDurables(ctx)
	if err != nil {
		return adminapi.MessageList{}, err
	}
	var channels []string
	p := permissionsOf(ctx)
	for _, state := range p.visibleQueues(queues.Queues) {
		if state.MessageCount > 0 && q.Host.Matches(router.HostOf(state.Channel).Name()) {
			channels = append(channels, state.Channel)
		}
	}
	sources := o.queueSources(ctx, channels)
	for i := range durables.Subscriptions {
		if s := &durables.Subscriptions[i]; s.IsVirtualQueue && s.Backlog > 0 && p.canSeeDurable(s) && q.Host.Matches(router.HostOf(s.Name).Name()) {
			sources = append(sources, o.durableSource(s))
		}
	}
	list, _, err := o.readPage(ctx, q, []any{"queue", ">"}, sources)
	if !p.isTeam() {
		list.OfflineStreams = slices.Concat(queues.OfflineStreams, durables.OfflineStreams)
	}
	return list, err
}

// peek returns a page of messages, and marks those that consumers hold.
func (o *Operator) peek(ctx context.Context, q admin.MessageQuery, auditAttrs []any, sources ...messageSource) (adminapi.MessageList, error) {
	list, sequences, err := o.readPage(ctx, q, auditAttrs, sources)
	for _, source := range sources {
		first := slices.IndexFunc(list.Messages, func(m adminapi.Message) bool { return m.Queue == source.name })
		if first < 0 || err != nil {
			continue
		}
		query := session.UnackedQuery{Queue: source.name, DurableID: source.durableID}
		for i := first; i < len(list.Messages) && list.Messages[i].Queue == source.name; i++ {
			query.Sequences = append(query.Sequences, sequences[i])
		}
		var perNode []map[uint64]*adminapi.Consumer
		perNode, list.UnresponsiveNodes, err = requestFromAllNodes[map[uint64]*adminapi.Consumer](ctx, o, unackedRequestName, encodeJSON(query))
		for i, sequence := range query.Sequences {
			m := &list.Messages[first+i]
			for _, holders := range perNode {
				m.UnackedBy = cmp.Or(m.UnackedBy, holders[sequence])
			}
			permissionsOf(ctx).redactConsumer(m.UnackedBy)
			if !source.isDeadLetterSource {
				m.Queue, m.SubscriptionID = "", ""
			}
		}
	}
	return list, err
}

// localHolders returns the consumers on this node that hold the messages of q, keyed by sequence.
func (o *Operator) localHolders(q *session.UnackedQuery) map[uint64]*adminapi.Consumer {
	found := map[uint64]*queue.Consumer{}
	for _, c := range o.cfg.Sessions.Conns() {
		c.FindUnacked(q, found)
	}
	holders := make(map[uint64]*adminapi.Consumer, len(found))
	for sequence, consumer := range found {
		holders[sequence] = o.describeConsumer(consumer)
	}
	return holders
}

// describeConsumer returns the JSON form of a consumer on this node, or nil if c is nil.
func (o *Operator) describeConsumer(c *queue.Consumer) *adminapi.Consumer {
	if c == nil {
		return nil
	}
	consumer := adminapi.Consumer(*c)
	consumer.Node = o.nodeName()
	return &consumer
}
