package session

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// maxAckWait is the largest x-ack-wait that a SUBSCRIBE may request.
const maxAckWait = 24 * time.Hour

// handleSubscribe handles SUBSCRIBE. The RECEIPT is sent before the first MESSAGE.
func (c *Conn) handleSubscribe(f *frame.Frame) error {
	destination, err := headers.Required(f, "destination")
	if err != nil {
		return err
	}
	key := subscriptionKey(f, destination)
	if existingSub := c.subs.find(key); existingSub != nil && (!existingSub.isImplicit() || existingSub.destination != string(destination)) {
		if !c.env.Dialect.AllowsRepeatedID() || existingSub.clientAssignedID() == "" {
			return clienterr.Newf("subscription %s is already in use on this connection", clienterr.Sanitize(strings.TrimPrefix(key, "\x00")))
		}
		key = c.subs.repeatKey(key)
	}
	destination = headers.ApplyConsumerQueueName(f, c.env.Router, destination)
	typed, err := headers.ApplyDestinationType(f, destination)
	if err != nil {
		return err
	}
	destinations, err := headers.SplitDestinations(f.Command, typed, c.env.Limits.Destination)
	if err != nil {
		return err
	}
	return c.subscribeDestinations(f, key, destinations, bytes.Split(destination, []byte{','}))
}

// subscribeDestinations subscribes to one destination, or to the topics or the queues of a comma-separated list. Each
// entry gets its own subscription, which is authorized and counted against the limits like any other. The client sees
// one id, one prefetch window and one sequence of messages to ack. To that end, later topics pass their messages to the
// first, and queues form a queueList. written holds the destinations without the prefixes that a type header has added.
func (c *Conn) subscribeDestinations(f *frame.Frame, key string, destinations, written [][]byte) (err error) {
	var subs []*subscription
	var scope compat.Scope
	defer func() {
		for i := 0; err != nil && i < len(subs); i++ {
			subs[i].releaseLimits()
		}
	}()
	for i, destination := range destinations {
		route, err := c.parseDestination(destination, router.Subscribe)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(subs, func(s *subscription) bool { return s.route == route }) {
			continue
		}
		if err := c.checkSubscriptionLimit(len(subs) + 1); err != nil {
			return err
		}
		var s *subscription
		if s, scope, err = c.prepareSubscription(f, key, route, destination); err != nil {
			return err
		}
		s.omitAutoPrefix(written[i])
		subs = append(subs, s)
		if len(destinations) > 1 && !access.CanJoinList(&route, &subs[0].route, scope) {
			return headers.RefuseDestination(compat.OtherList, headers.Destination(f.Headers))
		}
		if len(subs) > 1 && s.live != nil {
			s.key, s.live.replacedBy = listEntryKey(key, len(subs)-1), subs[0].live
		}
	}
	err = c.startSubscription(f, subs, scope)
	// Check the permissions again, in case the policy was reloaded during this SUBSCRIBE. A reload rechecks only the
	// subscriptions that are already registered, so it may have missed these.
	for i := 0; err == nil && i < len(subs); i++ {
		if err := c.reauthorize(subs[i]); err != nil {
			c.revokeAccess(err)
			return errAlreadyFailed
		}
	}
	return err
}

// prepareSubscription checks the permission and the headers for one destination of a SUBSCRIBE, and returns a
// subscription that has not started yet. It already counts against the limits; see releaseLimits.
func (c *Conn) prepareSubscription(f *frame.Frame, key string, route router.Route, destination []byte) (*subscription, compat.Scope, error) {
	if !route.IsQueueWildcard() { // queueList.mayRead checks each matching queue.
		if err := c.authorizeRead(&route, destination); err != nil {
			return nil, 0, err
		}
	}
	if err := c.parser().CheckSubscribable(&route); err != nil {
		return nil, 0, err
	}
	c.checkAutoType(f, &route, destination)
	scope, err := c.checkSubscribeHeaders(f, &route)
	if err != nil {
		return nil, 0, err
	}
	if route.Wildcard && scope&compat.OtherQueueWildcard.Scope != 0 {
		return nil, 0, headers.RefuseDestination(compat.OtherQueueWildcard, destination)
	}
	if err := headers.CheckDestination(destination, &route, scope, c.warn); err != nil {
		return nil, 0, err
	}
	if err := c.checkTopicRetention(f, &route, scope); err != nil {
		return nil, 0, err
	}
	c.warnIfNoDeadLettersArrive(&route, destination)
	c.suggestSessionQueues(&route, scope)
	s := c.newSubscription(scope, key, route, string(destination))
	if scope == compat.SubscribeVirtualTopic {
		if err := c.chooseDeadLetterTarget(f, s.consumer); err != nil {
			return nil, 0, err
		}
	}
	return s, scope, s.prepare(f, scope)
}

// prepare applies the headers of the SUBSCRIBE f that all kinds of subscription have, and counts s against the limits.
func (s *subscription) prepare(f *frame.Frame, scope compat.Scope) error {
	s.wantsJSON = strings.HasSuffix(strings.ToLower(f.Get("transformation")), "json")
	if err := s.parseAckOptions(f); err != nil {
		return err
	}
	s.initFramePrefix()
	if err := s.parseSelector(f); err != nil {
		return err
	}
	group, _ := headers.GroupName(f, s.conn.identity.userName, &s.route) // subscribeTopics reports an invalid name.
	if err := s.reserveMemory(f, scope&(storedScopes|compat.SubscribeBrowser) != 0, group); err != nil {
		return err
	}
	err := s.acquireSubscriberSlot()
	if err != nil {
		s.releaseLimits()
	}
	return err
}

// checkSubscribeHeaders determines the kind of subscription, and refuses or warns about the headers that do not apply
// to it.
func (c *Conn) checkSubscribeHeaders(f *frame.Frame, route *router.Route) (compat.Scope, error) {
	id, err := c.durableID(f)
	if err != nil && supportsDurables(route.Pattern) {
		return 0, err
	}
	if id == nil {
		headers.ApplyRetroactive(f, route, c.env.StoredTopics)
	}
	scope, err := headers.SubscribeScope(f, c.env.Router, route, id != nil)
	if err != nil {
		return 0, err
	}
	return scope, headers.Check(f, scope, c.warnAboutHeader(f))
}

// newSubscription returns a subscription of the kind that startSubscription needs for scope.
func (c *Conn) newSubscription(scope compat.Scope, key string, route router.Route, destination string) *subscription {
	var s *subscription
	switch scope {
	case compat.SubscribeTopic, compat.SubscribeUser, compat.SubscribeResponder:
		live := new(liveSubscription)
		s, live.live = &live.subscription, live
	case compat.SubscribeReply, compat.SubscribeTemporary:
		reply := new(replySubscription)
		s, reply.live, reply.reply = &reply.subscription, &reply.liveSubscription, reply
	case compat.SubscribeReplay, compat.SubscribeBrowser:
		stored := new(storedSubscription)
		s, stored.stored = &stored.subscription, stored
	default:
		consumer := &consumerSubscription{
			ackWait: c.env.Queues.AckTimeout, maxDeliveries: c.env.Queues.MaxDeliveries, pendingAcks: make(map[uint64]pendingAck),
		}
		s, consumer.stored, consumer.consumer = &consumer.subscription, &consumer.storedSubscription, consumer
	}
	s.conn, s.key, s.index, s.route = c, key, c.subs.takeIndex(), route
	s.hidden = c.identity.hiddenDeadLetters(route)
	if c.nats != nil {
		s.nats = c.nats.newSub
	}
	s.rawDestination, s.destination = destination, c.destinationHeader(route, destination, key)
	return s
}

// startSubscription starts the subscriptions of a SUBSCRIBE. There are several only for a list.
func (c *Conn) startSubscription(f *frame.Frame, subs []*subscription, scope compat.Scope) error {
	if len(subs) > 1 && scope != compat.SubscribeTopic || subs[0].route.IsQueueWildcard() {
		return c.subscribeQueueList(f, subs)
	}
	switch s := subs[0]; scope {
	case compat.SubscribeTopic:
		return c.subscribeTopicsOrNamedQueue(f, subs)
	case compat.SubscribeUser:
		return c.subscribeUser(f, s.live)
	case compat.SubscribeResponder:
		return c.subscribeResponder(f, s.live)
	case compat.SubscribeReply, compat.SubscribeTemporary:
		return c.subscribeReplyDest(f, s.reply)
	case compat.SubscribeReplay:
		return c.subscribeOrdered(f, s.stored)
	case compat.SubscribeBrowser:
		return c.subscribeBrowser(f, s.stored)
	case compat.SubscribeDurable:
		return c.subscribeDurable(f, s.consumer)
	case compat.SubscribeVirtualTopic:
		return c.subscribePull(f, s.consumer, c.virtualTopicOpener(s.consumer))
	case compat.SubscribeBoundConsumer:
		return c.subscribePull(f, s.consumer, c.queueOpener(nil))
	default:
		openPull, err := c.prepareQueue(f, s.consumer)
		if err != nil {
			return err
		}
		return c.subscribePull(f, s.consumer, openPull)
	}
}

// parseAckOptions sets the ack mode and the prefetch from the SUBSCRIBE f.
func (s *subscription) parseAckOptions(f *frame.Frame) error {
	mode, err := headers.AckMode(f)
	switch mode {
	case "auto":
		s.mode = ackAuto
	case "client":
		s.mode = ackClient
	case "client-individual":
		s.mode = ackIndividual
	default:
		return err
	}
	if s.nats != nil && s.consumer != nil {
		s.mode = ackIndividual
	}
	if s.mode != ackAuto {
		// Without a header there is no limit, so a client that never acks still gets all messages. subscribePull sets
		// its own default.
		if s.prefetch, _, err = headers.Prefetch(f); err != nil {
			return err
		}
		if headers.UncommittedAcksFreePrefetch(f) {
			s.uncommittedAcks = &uncommittedAcks{}
		}
	}
	return nil
}

func (c *Conn) checkSubscriptionLimit(newCount int) error {
	if limit := c.env.Limits.Subscriptions; limit > 0 && c.subs.len()+newCount > limit {
		return clienterr.Newf("too many subscriptions, limits.subscriptions is %d", limit)
	}
	return nil
}

// registerSubscription adds s to the connection and calls the Subscribed hook. Call it before the RECEIPT can be sent,
// so that the admin API already lists s when the client receives the RECEIPT.
func (c *Conn) registerSubscription(s *subscription) {
	c.mu.Lock()
	c.subs.add(s)
	c.mu.Unlock()
	s.notifySubscribed()
}

// destinationHeader returns the destination header for the subscription's MESSAGE frames. It returns an empty string
// for a wildcard subscription, because each message then names its own destination. A STOMP 1.0 subscription without an
// id is an exception: in the strict dialect, it gets the destination exactly as the client wrote it.
func (c *Conn) destinationHeader(route router.Route, destination, key string) string {
	repeatsDestination := c.version == frame.V10 && strings.HasPrefix(key, "\x00") && !c.env.Dialect.IsForeign()
	switch {
	case repeatsDestination && strings.Contains(key, ","):
		return destination // One entry of a list.
	case repeatsDestination:
		return key[1:]
	case route.Wildcard && (route.Pattern != router.Queues || route.IsQueueWildcard()):
		return ""
	case c.usesRabbitMQNames() && !route.Wildcard && route.VirtualTopicChannel() != "":
		return "/topic/" + router.LocalName(route.VirtualTopicChannel())
	}
	return c.env.Dialect.Spell(route, destination)
}

// subscribeTopics subscribes to the live messages of one or more topics. The first of subs delivers all of them.
func (c *Conn) subscribeTopics(f *frame.Frame, subs []*subscription) (err error) {
	s, groups := subs[0].live, make([]string, len(subs))
	for i, entry := range subs {
		if groups[i], err = headers.GroupName(f, c.identity.userName, &entry.route); err != nil {
			return err
		}
		if entry.live.noLocal, err = c.parseNoLocal(f); err != nil {
			return err
		}
	}
	receiptID := c.receiptIDOf(f)
	s.awaitsReceipt = receiptID != ""
	receiptSlot := c.reserveReceipt(receiptID, 0, s.startDelivery)
	subscribeConfirmed := make(chan struct{})
	operationDone := stream.CallAfterNResults(2*len(subs)+1, func(err error) {
		c.completeReceipt(receiptSlot, err)
		close(subscribeConfirmed)
	})
	mustWait := false
	for i, sub := range subs {
		entry := sub.live
		if i == 0 && groups[i] == "" { // The first entry of a list gets the messages of all.
			entry.sharedDestination = f.Get("destination")
		}
		entry.topicSub = c.env.Backend.SubscribeTopic(topic.SubscribeRequest{
			Route: entry.route, Group: groups[i], DeliveryOptions: entry.deliveryOptions(), Receiver: entry,
			OnSubscribed: operationDone,
		})
		c.subscribeParentTopic(entry, groups[i], func() { operationDone(nil) })
		c.registerSubscription(sub)
		mustWait = mustWait || !entry.reachesNATSBeforeLaterSends()
	}
	operationDone(nil)
	if mustWait {
		<-subscribeConfirmed // Wait until NATS has confirmed the subscription. Otherwise it could miss this client's next SENDs.
	}
	return nil
}

// parseNoLocal reports whether the SUBSCRIBE f skips the messages of its own connection.
func (c *Conn) parseNoLocal(f *frame.Frame) (bool, error) {
	noLocal, err := headers.Bool(f, "no-local")
	return noLocal || c.nats != nil && !c.nats.options.WantsEcho, err
}

// prepareQueue prepares s to consume from a queue, and returns its pullOpener.
func (c *Conn) prepareQueue(f *frame.Frame, s *consumerSubscription) (pullOpener, error) {
	s.applyQueueSetting()
	arguments, err := c.parseQueueArguments(f, &s.route, s.rawDestination)
	return c.queueOpener(arguments), err
}

// applyQueueSetting gives s the ack timeout and the limit on deliveries that are configured for its queue.
func (s *consumerSubscription) applyQueueSetting() {
	setting := resolve.QueueSettingFor(&s.conn.env.Queues, s.route.Channel)
	s.ackWait, s.maxDeliveries = setting.AckTimeout, setting.MaxDeliveries
}

// pullOpener starts fetching messages from a queue, a durable subscription or an existing JetStream consumer. req lacks
// the arguments and the owner.
type pullOpener func(req queue.SubscribeRequest) (backend.Pull, error)

// queueOpener returns the pullOpener for a queue or for a binding to an existing JetStream consumer. arguments may be
// nil.
func (c *Conn) queueOpener(arguments *queue.ArgumentsRequest) pullOpener {
	return func(req queue.SubscribeRequest) (backend.Pull, error) {
		req.Arguments, req.Owner, req.ConnID = arguments, c.identity.shareOwner, c.id
		return c.env.Backend.SubscribeQueue(req)
	}
}

// subscribePull starts a consumer, which gets its messages from openPull.
func (c *Conn) subscribePull(f *frame.Frame, s *consumerSubscription, openPull pullOpener) error {
	req, err := s.parsePullOptions(f)
	if err != nil {
		return err
	}
	s.awaitsReceipt = true
	receiptSlot := c.reserveReceipt(c.receiptIDOf(f), 0, s.startDelivery)
	pull, err := openPull(req)
	if errors.Is(err, errStayLive) {
		c.cancelReceipt(receiptSlot)
		return err
	}
	if err != nil {
		return c.failReservedFrame(receiptSlot, err)
	}
	c.attachPull(s.stored, pull)
	c.registerSubscription(&s.subscription)
	c.completeReceipt(receiptSlot, nil)
	return nil
}

// parsePullOptions applies the headers of the SUBSCRIBE f to a consumer, and returns the argument for its pullOpener.
func (s *consumerSubscription) parsePullOptions(f *frame.Frame) (req queue.SubscribeRequest, err error) {
	if s.prefetch, err = s.conn.parsePrefetch(f, s.mode); err != nil {
		return req, err
	}
	if ackWait, ok, err := headers.Milliseconds(f, "x-ack-wait", time.Second, maxAckWait); err != nil {
		return req, err
	} else if ok {
		s.ackWait = ackWait
	}
	req = queue.SubscribeRequest{
		Route: s.route, DeliveryOptions: s.storedDeliveryOptions(f), MaxUnacked: s.prefetch, Receiver: s,
		AckTimeout: stream.AckTimeoutPolicy{CheckInterval: ackCheckInterval(s.ackWait), RedeliveryDelay: s.redeliveryDelay, IsBusy: s.isBusy},
	}
	err = s.parseDispatchOptions(f, &req.DeliveryOptions)
	return req, err
}

// ackCheckInterval returns how often to check for ack timeouts: a tenth of ackWait, between 100 ms and 5 s. The
// check also reports progress to JetStream, so it runs even if ackWait is 0.
func ackCheckInterval(ackWait time.Duration) time.Duration {
	return min(max(cmp.Or(ackWait, maxAckWait)/10, 100*time.Millisecond), 5*time.Second)
}

// parsePrefetch returns how many unacked messages the subscription may have, at most limits.unacked.
func (c *Conn) parsePrefetch(f *frame.Frame, mode ackMode) (int, error) {
	limit := cmp.Or(c.env.Limits.Unacked, 1<<16)
	defaultPrefetch := cmp.Or(c.env.Queues.Prefetch, limit)
	n, hasPrefetchHeader, err := headers.QueuePrefetch(f)
	switch {
	case !hasPrefetchHeader:
		n = defaultPrefetch
	case n == 0:
		n = limit // As in RabbitMQ, a prefetch of 0 means unlimited, so only limits.unacked applies.
	case mode == ackAuto:
		n = max(n, defaultPrefetch) // A message is acked when it is written, so a small prefetch only costs time.
	}
	return min(n, limit), err
}
