package bridge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/durable"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

var (
	// ErrNoDurable means that a durable subscription does not exist or was deleted.
	ErrNoDurable = errors.New("durable subscription not found")
	// ErrDurableDestinationMismatch means that the durable subscription exists, but for another destination.
	ErrDurableDestinationMismatch = errors.New("the durable subscription exists with a different destination")
	// ErrDurableStartMismatch means that the durable subscription was created with another start position.
	ErrDurableStartMismatch = errors.New("the durable subscription exists with a different start position")
	// ErrDurableSelectorMismatch means that the durable subscription was created with another selector.
	ErrDurableSelectorMismatch = errors.New("the durable subscription exists with a different selector")
	// ErrDurableExpiryMismatch means that the durable subscription was created with another DurableID.Expires.
	ErrDurableExpiryMismatch = errors.New("the durable subscription exists with a different expiry")
	// ErrDurableAmbiguous means that several durable subscriptions have the id, and the caller gave no route.
	ErrDurableAmbiguous = errors.New("several durable subscriptions have this id")
	// ErrDurableLimit means that creating another durable subscription would exceed StoreConfig.MaxDurables.
	ErrDurableLimit = errors.New("too many durable subscriptions")
)

// IdleDurableError wraps ErrDurableDestinationMismatch or ErrDurableSelectorMismatch if the existing subscription has
// no subscriber and no delivery that awaits an ack. The caller may then delete the subscription and try again.
type IdleDurableError struct {
	// Route is the destination of the existing subscription.
	Route router.Route
	err   error
}

func (e *IdleDurableError) Error() string { return e.err.Error() }
func (e *IdleDurableError) Unwrap() error { return e.err }

// SubscribeDurable attaches r to a durable subscription on the route's channels, and creates the subscription if it
// does not exist. Messages that deliveryOpts.Selector rejects are acked without being delivered.
//
// If parentSubject is not empty, the subscription also receives the messages on that subject, such as "a" in addition
// to "a.>". A later call with an empty parentSubject removes the extra subject.
//
// If startPosition is nil, an existing subscription may have any start position, and a new subscription gets the
// default position. See SubscribeQueue for the other parameters.
func (b *Bridge) SubscribeDurable(route router.Route, parentSubject string, id DurableID, startPosition *stream.StartPosition, deliveryOpts message.DeliveryOptions, maxUnacked int, ackTimeoutPolicy stream.AckTimeoutPolicy, r stream.Receiver) (*stream.Subscription, error) {
	options := stream.SubscribeOptions{DeliveryOptions: deliveryOpts.ForRoute(route), MaxOutstanding: maxUnacked, AckTimeout: ackTimeoutPolicy}
	selector := deliveryOpts.Selector.String()
	if id.IsVirtualTopicQueue { // As on any queue, the selector belongs to this subscriber only.
		selector = ""
		b.applyDispatchSettings(id.Name, &options)
	}
	durableConsumer, err := b.ensureDurable(route, parentSubject, id, startPosition, selector, deliveryOpts.Account)
	if err != nil {
		return nil, err
	}
	durableConsumer.IsDispatchable = id.IsVirtualTopicQueue
	key := durable.Key{Stream: durableConsumer.Source.Name, Consumer: durableConsumer.Name}
	options.DurableID, options.OnStopped = key.ID(), b.Durables.Attach(key)
	s, err := durableConsumer.Subscribe(options, r)
	if err != nil {
		options.OnStopped()
	}
	return s, err
}

// ensureDurable returns the consumer of a durable subscription. It creates the consumer if necessary, and otherwise
// checks that the existing consumer matches the request.
func (b *Bridge) ensureDurable(route router.Route, parentSubject string, id DurableID, startPosition *stream.StartPosition, selector string, account *share.Account) (*stream.Consumer, error) {
	st, err := b.storedTopics.streamForDurable(route, id, startPosition)
	if err == nil && st.IsOperatorManaged {
		err = b.Streams.Retry(st.CheckRetention)
	}
	if err != nil {
		return nil, err
	}
	filters := []string{subjectFilter(route)}
	if parentSubject != "" {
		filters = append(filters, parentSubject)
	}
	if err := stream.ResolveStart(startPosition, b.Streams, b.cfg.Broker, st.Name, filters, account); err != nil {
		return nil, err
	}
	var c jetstream.Consumer
	filtersChanged, isNew := false, false
	err = b.Streams.Retry(func(ctx context.Context) (err error) {
		c, err = b.fetchDurable(ctx, st.Name, route, id)
		if errors.Is(err, ErrNoDurable) {
			filtersChanged, isNew = true, true
			c, err = b.createDurable(ctx, st.Name, route, filters, id, startPosition, selector)
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("attaching to consumer %s of stream %s: %w", id.consumerName(route), st.Name, err)
	}
	if err := b.checkDurableResumable(st, c.CachedInfo(), route, id, startPosition, selector); err != nil {
		return nil, err
	}
	cfg := c.CachedInfo().Config
	if b.updateAckWait(&cfg) || !slices.Equal(durable.Filters(cfg), filters) { // An update preserves the position.
		stream.SetFilters(&cfg, filters)
		err := b.Streams.Retry(func(ctx context.Context) error {
			_, err := b.cfg.Broker.JS.UpdateConsumer(ctx, st.Name, cfg)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("updating consumer %s of stream %s: %w", cfg.Durable, st.Name, err)
		}
		filtersChanged = true
	}
	durableConsumer := st.NewConsumer(cfg.Durable, cfg, ErrNoDurable)
	durableConsumer.Created, durableConsumer.Filters, durableConsumer.MinSequence = c.CachedInfo().Created, filters, cfg.OptStartSeq
	durableConsumer.ReplayEnd = durable.ReplayEnd(cfg.Metadata)
	if cfg.OptStartTime != nil {
		durableConsumer.MinTime = *cfg.OptStartTime
	}
	if st.Name != durableTopicsStreamName {
		return durableConsumer, nil
	}
	err = b.storedTopics.ensureSubjects(filters, filtersChanged, id.Owner)
	if errors.Is(err, ErrStreamOverlap) && isNew {
		// Another stream prevents natstomp from storing the topic, so delete the subscription that was just created.
		err = errors.Join(err, b.DeleteDurable(route, id))
	}
	if t := b.storedTopics; err == nil && t.indexAgreement != nil {
		// From the RECEIPT on, every node must wait for a PubAck before it confirms a message to the topic.
		err = t.waitForMajority(t.indexAgreement.WaitForAgreement)
	}
	return durableConsumer, err
}

// checkDurableResumable returns an error unless an existing consumer matches the arguments of SubscribeDurable.
func (b *Bridge) checkDurableResumable(st *stream.Stream, info *jetstream.ConsumerInfo, route router.Route, id DurableID, startPosition *stream.StartPosition, selector string) error {
	cfg := info.Config
	err := id.checkConsumerMatches(cfg, route, startPosition)
	switch {
	case err == nil && cfg.Metadata[durable.SelectorKey] != selector:
		err = ErrDurableSelectorMismatch
	case err == nil && id.Expires != 0 && id.Expires != cfg.InactiveThreshold && cfg.Metadata[durable.NamingKey] != "":
		return ErrDurableExpiryMismatch
	case !errors.Is(err, ErrDurableDestinationMismatch):
		return err
	}
	// A subscriber on another node either waits for messages or has not acked those that it received.
	isInUse := st.HasSubscription(info.Name) || info.NumWaiting > st.AbandonedPullCount(info.Name) || info.NumAckPending > 0
	existingRoute, routeErr := b.routeOfDurable(st.Name, cfg)
	if routeErr != nil || isInUse {
		return err
	}
	if _, err := b.storedTopics.streamForNewDurable(route, startPosition); err != nil {
		return err // The caller must not delete a subscription that it cannot replace.
	}
	return &IdleDurableError{Route: existingRoute, err: err}
}

// createDurable creates the consumer of a durable subscription. If another node created the consumer first,
// createDurable returns that consumer.
func (b *Bridge) createDurable(ctx context.Context, streamName string, route router.Route, filters []string, id DurableID, startPosition *stream.StartPosition, selector string) (jetstream.Consumer, error) {
	if startPosition == nil {
		startPosition = &stream.StartPosition{}
	}
	cfg := b.baseConsumerConfig(id.consumerName(route))
	cfg.Description, cfg.InactiveThreshold = "natstomp durable subscription", id.Expires
	cfg.Metadata = map[string]string{
		share.IdentityMetadataKey: id.Identity, durable.NameKey: id.Name, durable.NamingKey: cmp.Or(string(id.Naming), "name"),
		durable.StartPositionKey: startPosition.String(),
	}
	for key, value := range map[string]string{
		durable.ClientIDKey: id.ClientID, share.OwnerMetadataKey: id.Owner, durable.SelectorKey: selector, durable.RoutingPatternKey: route.Filter,
	} {
		if value != "" {
			cfg.Metadata[key] = value
		}
	}
	stream.SetFilters(&cfg, filters)
	info, err := b.Streams.StreamInfo(ctx, streamName)
	if err != nil {
		return nil, err
	}
	if err := startPosition.Apply(ctx, &cfg, b.cfg.Broker, info, filters); err != nil {
		return nil, err
	}
	if startPosition.Kind != stream.StartNew || b.cfg.Broker.IsShared() {
		durable.RecordLastSequence(cfg.Metadata, startPosition.Kind, info.State.LastSeq)
	}
	creation := &durableCreation{stream: streamName, consumer: cfg.Durable, owner: id.Owner}
	earlier := b.durableCreations.add(creation)
	defer b.durableCreations.remove(creation)
	if err := b.checkDurableLimits(ctx, creation, earlier); err != nil {
		return nil, err
	}
	c, err := b.cfg.Broker.JS.CreateConsumer(ctx, streamName, cfg)
	if errors.Is(err, jetstream.ErrConsumerExists) || errors.Is(err, jetstream.ErrConsumerNameAlreadyInUse) {
		c, err = b.cfg.Broker.JS.Consumer(ctx, streamName, cfg.Durable)
	}
	return c, err
}

// checkConsumerMatches compares an existing consumer with the client's request. It returns an error if the owner, name,
// destination or start position differs.
func (id DurableID) checkConsumerMatches(existingConfig jetstream.ConsumerConfig, route router.Route, startPosition *stream.StartPosition) error {
	switch {
	case existingConfig.Metadata[share.IdentityMetadataKey] != id.Identity || existingConfig.Metadata[durable.NameKey] != id.Name:
		return fmt.Errorf("consumer %s belongs to a different durable subscription", existingConfig.Durable)
	case !hasDestination(existingConfig, route):
		return ErrDurableDestinationMismatch
	case startPosition != nil && existingConfig.Metadata[durable.StartPositionKey] != startPosition.String():
		return ErrDurableStartMismatch
	}
	return nil
}

// DurableRoute returns the destination of a durable subscription. A session needs it to check the read permission when
// a client deletes the subscription without naming the destination.
func (b *Bridge) DurableRoute(id DurableID) (router.Route, error) {
	streamName, cfg, err := b.findDurable(router.Route{}, id)
	if err != nil {
		return router.Route{}, err
	}
	return b.routeOfDurable(streamName, cfg)
}

// routeOfDurable returns the destination of the durable subscription whose consumer has the configuration cfg.
func (b *Bridge) routeOfDurable(streamName string, cfg jetstream.ConsumerConfig) (router.Route, error) {
	route := router.Route{Pattern: router.Events, Subject: durable.Filters(cfg)[0], Filter: cfg.Metadata[durable.RoutingPatternKey]}
	if streamName == storeStreamName {
		route.Pattern = router.Store
	}
	ok := false
	if route.Channel, ok = b.cfg.Router.Channel(route.Pattern, route.Subject); !ok {
		return router.Route{}, ErrDurableDestinationMismatch
	}
	return route, nil
}

// CheckDurable returns nil if the durable subscription exists and its destination is route.
func (b *Bridge) CheckDurable(route router.Route, id DurableID) error {
	_, cfg, err := b.findDurable(route, id)
	if err != nil {
		return err
	}
	return id.checkConsumerMatches(cfg, route, nil)
}

// findDurable returns the stream name and consumer configuration of a durable subscription. It searches only the
// streams that can store the route's kind of destination. If route is the zero value, it searches all streams.
func (b *Bridge) findDurable(route router.Route, id DurableID) (streamName string, cfg jetstream.ConsumerConfig, err error) {
	candidateStreams := []string{durableTopicsStreamName, topicsStreamName, storeStreamName}
	switch {
	case route.Pattern == router.Events:
		candidateStreams = candidateStreams[:2]
	case route.Binding != nil:
		candidateStreams = []string{route.Binding.Stream}
	case route.Pattern == router.Store:
		candidateStreams = candidateStreams[2:]
	}
	mayBeAmbiguous := id.Naming == NamedByID && route == router.Route{}
	err = b.Streams.Retry(func(ctx context.Context) error {
		streamName = ""
		for _, name := range candidateStreams {
			c, err := b.fetchDurable(ctx, name, route, id)
			switch {
			case errors.Is(err, ErrNoDurable):
				continue
			case err != nil:
				return err
			case streamName != "":
				return ErrDurableAmbiguous
			}
			if streamName, cfg = name, c.CachedInfo().Config; !mayBeAmbiguous {
				break
			}
		}
		if streamName != "" {
			return nil
		}
		if route.Pattern == router.Store {
			return ErrNoDurable
		}
		// A durable subscription on a topic may also be in a stream that natstomp did not create.
		names := b.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(cmp.Or(route.Subject, ">")))
		for name := range names.Name() {
			if streamName != "" || name == storeStreamName || slices.Contains(candidateStreams, name) || isInternalStream(name) {
				continue // Read the remaining names. Otherwise the goroutine that lists the streams would block.
			}
			if c, err := b.fetchDurable(ctx, name, route, id); err == nil {
				streamName, cfg = name, c.CachedInfo().Config
			}
		}
		if streamName == "" {
			return errors.Join(names.Err(), ErrNoDurable)
		}
		return nil
	})
	return streamName, cfg, err
}

// isInternalStream reports whether a stream backs a queue, a bucket or natstomp's own state. These streams hold no
// durable subscriptions.
func isInternalStream(name string) bool {
	return slices.ContainsFunc([]string{queueStreamPrefix, "KV_", "OBJ_", "natstomp_"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// DeleteDurable deletes a durable subscription and its position. The route selects the streams to search. JetStream
// immediately notifies the attached clients that have an open pull request. A client whose prefetch is used up has no
// such request, and notices the deletion within a few seconds.
func (b *Bridge) DeleteDurable(route router.Route, id DurableID) error {
	streamName, cfg, err := b.findDurable(route, id)
	if err != nil {
		return err
	}
	attempts := 0
	err = b.Streams.Retry(func(ctx context.Context) error {
		attempts++
		return b.cfg.Broker.JS.DeleteConsumer(ctx, streamName, cfg.Durable)
	})
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		if attempts > 1 {
			err = nil // An earlier attempt deleted the consumer, but its response was lost.
		} else {
			err = ErrNoDurable
		}
	}
	if err != nil {
		return err
	}
	if streamName == durableTopicsStreamName {
		b.storedTopics.schedulePruneSubjects()
	}
	return nil
}
