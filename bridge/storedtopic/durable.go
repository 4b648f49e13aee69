package storedtopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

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
	// ErrDurableSubjectChanged means that the durable subscription exists for this destination, but that the
	// destination had another subject when the subscription was created.
	ErrDurableSubjectChanged = errors.New("the destination of the durable subscription has another subject")
	// ErrDurableStartMismatch means that the durable subscription was created with another start position.
	ErrDurableStartMismatch = errors.New("the durable subscription exists with a different start position")
	// ErrDurableSelectorMismatch means that the durable subscription was created with another selector.
	ErrDurableSelectorMismatch = errors.New("the durable subscription exists with a different selector")
	// ErrDurableExpiryMismatch means that the durable subscription was created with another DurableID.Expires.
	ErrDurableExpiryMismatch = errors.New("the durable subscription exists with a different expiry")
	// ErrDurableParentBacklog means that a request without a ParentSubject would discard messages of that subject.
	ErrDurableParentBacklog = errors.New("the durable subscription has messages of the parent topic")
	// ErrDurableAmbiguous means that several durable subscriptions have the id, and the caller gave no route.
	ErrDurableAmbiguous = errors.New("several durable subscriptions have this id")
	// ErrDurableLimit means that creating another durable subscription would exceed Config.MaxDurables.
	ErrDurableLimit = errors.New("too many durable subscriptions")
	// ErrCheckpointLimit is the ErrDurableLimit of a stream whose checkpoints would exceed the max_payload of NATS.
	ErrCheckpointLimit = fmt.Errorf("%w for the max_payload of NATS", ErrDurableLimit)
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

// DurableRequest describes a subscriber of a durable subscription.
type DurableRequest struct {
	Route router.Route
	// ParentSubject, if not empty, is a subject that the subscription receives too, such as "a" in addition to "a.>".
	// A later request without it removes the extra subject, or fails with ErrDurableParentBacklog.
	ParentSubject string
	ID            DurableID
	// Start may be nil. An existing subscription may then have any start position, and a new one gets the default.
	Start *stream.StartPosition
	// DeliveryOptions may have a selector. The messages that it rejects are acked without being delivered.
	DeliveryOptions message.DeliveryOptions
	// MaxUnacked is the maximum number of messages that are outstanding at any time.
	MaxUnacked int
	AckTimeout stream.AckTimeoutPolicy
	Receiver   stream.Receiver
}

// SubscribeDurable attaches a receiver to a durable subscription, and creates the subscription if it does not exist.
// The caller must call Stop on the result.
func (m *Manager) SubscribeDurable(req DurableRequest) (*stream.Subscription, error) {
	options := stream.SubscribeOptions{DeliveryOptions: req.DeliveryOptions.ForRoute(req.Route), MaxOutstanding: req.MaxUnacked, AckTimeout: req.AckTimeout}
	id, selector := req.ID, req.DeliveryOptions.Selector.String()
	if id.IsVirtualTopicQueue { // As on any queue, the selector belongs to this subscriber only.
		selector = ""
		m.cfg.QueueSettings(id.Name).ApplyToSubscription(&options)
	}
	pauseNoticeCount := m.pauseNoticeCount.Load()
	durableConsumer, err := m.ensureDurable(req, selector)
	if err != nil {
		return nil, err
	}
	durableConsumer.IsDispatchable = id.IsVirtualTopicQueue
	key := DurableKey{Stream: durableConsumer.Source.Name, Consumer: durableConsumer.Name}
	options.DurableID, options.OnStopped = key.ID(), m.attach(key)
	s, err := durableConsumer.Subscribe(options, req.Receiver)
	if err != nil {
		options.OnStopped()
	} else if m.pauseNoticeCount.Load() != pauseNoticeCount { // The notice may have come too early for s.
		if info, err := m.cfg.Streams.ConsumerInfo(key.Stream, key.Consumer); err == nil {
			m.cfg.Streams.LoadPause(key.Stream, key.Consumer, info.Config.Metadata)
		}
	}
	return s, err
}

// ensureDurable returns the consumer of a durable subscription. It creates the consumer if necessary, and otherwise
// checks that the existing consumer matches the request.
func (m *Manager) ensureDurable(req DurableRequest, selector string) (*stream.Consumer, error) {
	route, id, startPosition := req.Route, req.ID, req.Start
	st, err := m.streamForDurable(route, id, startPosition)
	if err == nil && st.IsOperatorManaged {
		err = m.cfg.Streams.Retry(st.CheckRetention)
	}
	if err != nil {
		return nil, err
	}
	filters := []string{subjectFilter(route)}
	if req.ParentSubject != "" {
		filters = append(filters, req.ParentSubject)
	}
	if err := m.cfg.Streams.ResolveStart(startPosition, st.Name, filters, req.DeliveryOptions.Account); err != nil {
		return nil, err
	}
	c, isNew, err := m.fetchOrCreateDurable(st.Name, req, filters, selector)
	if err != nil {
		return nil, fmt.Errorf("attaching to consumer %s of stream %s: %w", id.consumerName(route), st.Name, err)
	}
	if err := m.checkDurableResumable(st, c.CachedInfo(), route, id, startPosition, selector); err != nil {
		return nil, err
	}
	if !isNew {
		if err := m.cfg.Streams.Retry(func(ctx context.Context) error { return m.checkBacklog(ctx, c.CachedInfo(), filters) }); err != nil {
			return nil, err
		}
	}
	cfg, filtersChanged := c.CachedInfo().Config, isNew
	if m.cfg.Streams.UpdateAckWait(&cfg) || !slices.Equal(stream.Filters(cfg), filters) { // An update preserves the position.
		stream.SetFilters(&cfg, filters)
		err := m.cfg.Streams.Retry(func(ctx context.Context) error {
			_, err := m.cfg.Broker.JS.UpdateConsumer(ctx, st.Name, cfg)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("updating consumer %s of stream %s: %w", cfg.Durable, st.Name, err)
		}
		filtersChanged = true
	}
	durableConsumer := st.NewConsumer(cfg.Durable, cfg, ErrNoDurable)
	durableConsumer.Created, durableConsumer.Filters, durableConsumer.MinSequence = c.CachedInfo().Created, filters, cfg.OptStartSeq
	durableConsumer.ReplayEnd = replayEnd(cfg.Metadata)
	if cfg.OptStartTime != nil {
		durableConsumer.MinTime = *cfg.OptStartTime
	}
	if st.Name != durableTopicsStreamName {
		if s := m.ownStream(st.Name); s != nil && (isNew || !s.isKnownToBeHeld()) {
			err = m.cfg.Streams.Retry(s.ensureHeld)
		}
		return durableConsumer, err
	}
	err = m.ensureSubjects(filters, filtersChanged, id.Owner)
	if isNew && (errors.Is(err, ErrStreamOverlap) || errors.Is(err, ErrTooManyLongTopics)) {
		// natstomp cannot store the topic, so delete the subscription that was just created.
		err = errors.Join(err, m.DeleteDurable(route, id))
	}
	if err == nil && m.indexAgreement != nil {
		// From the RECEIPT on, every node must wait for a PubAck before it confirms a message to the topic.
		err = m.waitForMajority(m.indexAgreement.WaitForAgreement)
	}
	return durableConsumer, err
}

// checkDurableResumable returns an error unless an existing consumer matches the arguments of SubscribeDurable.
func (m *Manager) checkDurableResumable(st *stream.Stream, info *jetstream.ConsumerInfo, route router.Route, id DurableID, startPosition *stream.StartPosition, selector string) error {
	cfg := info.Config
	err := id.checkConsumerMatches(cfg, route, startPosition)
	switch {
	case errors.Is(err, ErrDurableSubjectChanged):
		return m.rejectChangedSubject(info, stream.Filters(cfg)[0], subjectFilter(route))
	case err == nil && cfg.Metadata[selectorKey] != selector:
		err = ErrDurableSelectorMismatch
	case err == nil && id.Expires != 0 && id.Expires != cfg.InactiveThreshold && cfg.Metadata[namingKey] != "":
		return ErrDurableExpiryMismatch
	case !errors.Is(err, ErrDurableDestinationMismatch):
		return err
	}
	// A subscriber on another node either waits for messages or has not acked those that it received.
	isInUse := st.HasSubscription(info.Name) || info.NumWaiting > st.AbandonedPullCount(info.Name) || info.NumAckPending > 0
	existingRoute, routeErr := m.routeOfDurable(st.Name, cfg)
	if routeErr != nil || isInUse || existingRoute.Channel != cfg.Metadata[channelKey] {
		return err
	}
	if _, err := m.streamForNewDurable(route, startPosition); err != nil {
		return err // The caller must not delete a subscription that it cannot replace.
	}
	return &IdleDurableError{Route: existingRoute, err: err}
}

// checkBacklog runs before a subscription is resumed, and makes sure that the given filters keep its backlog. On a
// stored topic, it also reports missed messages, which the first deliveries would hide.
func (m *Manager) checkBacklog(ctx context.Context, consumer *jetstream.ConsumerInfo, filters []string) error {
	s, _ := m.cfg.durableOf(consumer)
	if s.Stream != durableTopicsStreamName {
		info, err := m.cfg.Streams.StreamInfo(ctx, s.Stream)
		if err != nil {
			return err
		}
		m.warnIfBehind(&s, info)
	}
	removed := slices.DeleteFunc(slices.Clone(s.filters), func(filter string) bool { return slices.Contains(filters, filter) })
	ackFloor := DurableAckFloor(stream.AckFloor(consumer), consumer.Config.Metadata)
	hasMessage, err := m.cfg.Broker.HasMessageInRange(ctx, s.Stream, removed, ackFloor+1, math.MaxUint64)
	switch {
	case !hasMessage:
		return err
	case len(filters) > 1: // The request includes the parent topic, but with another subject.
		return m.rejectChangedSubject(consumer, removed[0], filters[1])
	}
	return ErrDurableParentBacklog
}

// rejectChangedSubject returns ErrDurableSubjectChanged. It logs the subjects, which clients are not told.
func (m *Manager) rejectChangedSubject(consumer *jetstream.ConsumerInfo, oldSubject, newSubject string) error {
	m.cfg.Logger.Warn("rejected durable subscription because its subject has changed",
		"subscription", DurableKey{consumer.Stream, consumer.Name}.ID(), "old_subject", oldSubject, "new_subject", newSubject)
	return ErrDurableSubjectChanged
}

// fetchOrCreateDurable returns the consumer of a durable subscription, and whether it was missing.
func (m *Manager) fetchOrCreateDurable(streamName string, req DurableRequest, filters []string, selector string) (c jetstream.Consumer, isNew bool, err error) {
	creation := &durableCreation{stream: streamName, consumer: req.ID.consumerName(req.Route), owner: req.ID.Owner}
	defer m.durableCreations.remove(creation)
	err = m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		if c, err = m.fetchDurable(ctx, streamName, req.Route, req.ID); errors.Is(err, ErrNoDurable) {
			isNew = true
			c, err = m.createDurable(ctx, creation, req.Route, filters, req.ID, req.Start, selector)
		}
		return err
	})
	return c, isNew, err
}

// createDurable creates the consumer of a durable subscription. If another node created the consumer first,
// createDurable returns that consumer.
func (m *Manager) createDurable(ctx context.Context, creation *durableCreation, route router.Route, filters []string, id DurableID, startPosition *stream.StartPosition, selector string) (jetstream.Consumer, error) {
	if startPosition == nil {
		startPosition = &stream.StartPosition{}
	}
	cfg := m.cfg.Streams.BaseConsumerConfig(creation.consumer)
	cfg.Description, cfg.InactiveThreshold = "natstomp durable subscription", id.Expires
	cfg.Metadata = map[string]string{
		share.IdentityMetadataKey: id.Identity, NameKey: id.Name, namingKey: cmp.Or(string(id.Naming), "name"),
		startPositionKey: startPosition.String(), channelKey: route.Channel,
	}
	for key, value := range map[string]string{
		clientIDKey: id.ClientID, share.OwnerMetadataKey: id.Owner, selectorKey: selector, routingPatternKey: route.Filter,
	} {
		if value != "" {
			cfg.Metadata[key] = value
		}
	}
	stream.SetFilters(&cfg, filters)
	info, err := m.cfg.Streams.StreamInfo(ctx, creation.stream)
	if err != nil {
		return nil, err
	}
	if err := startPosition.Apply(ctx, &cfg, m.cfg.Broker, info, filters); err != nil {
		return nil, err
	}
	if startPosition.Kind != stream.StartNew || m.cfg.Broker.IsShared() {
		recordLastSequence(cfg.Metadata, startPosition.Kind, info.State.LastSeq)
	}
	if err := m.checkDurableLimits(ctx, creation); err != nil {
		return nil, err
	}
	c, err := m.cfg.Broker.JS.CreateConsumer(ctx, creation.stream, cfg)
	if errors.Is(err, jetstream.ErrConsumerExists) || errors.Is(err, jetstream.ErrConsumerNameAlreadyInUse) {
		c, err = m.cfg.Broker.JS.Consumer(ctx, creation.stream, cfg.Durable)
	}
	return c, err
}

// checkConsumerMatches compares an existing consumer with the client's request. It returns an error if the owner, name,
// destination, subject or start position differs.
func (id DurableID) checkConsumerMatches(existingConfig jetstream.ConsumerConfig, route router.Route, startPosition *stream.StartPosition) error {
	switch {
	case existingConfig.Metadata[share.IdentityMetadataKey] != id.Identity || existingConfig.Metadata[NameKey] != id.Name:
		return fmt.Errorf("consumer %s belongs to a different durable subscription", existingConfig.Durable)
	case hasChangedSubject(existingConfig, route):
		return ErrDurableSubjectChanged
	case !hasDestination(existingConfig, route):
		return ErrDurableDestinationMismatch
	case startPosition != nil && existingConfig.Metadata[startPositionKey] != startPosition.String():
		return ErrDurableStartMismatch
	}
	return nil
}

// DurableRoute returns the destination of a durable subscription. A session needs it to check the read permission when
// a client deletes the subscription without naming the destination.
func (m *Manager) DurableRoute(id DurableID) (router.Route, error) {
	streamName, cfg, err := m.findDurable(router.Route{}, id)
	if err != nil {
		return router.Route{}, err
	}
	return m.routeOfDurable(streamName, cfg)
}

// routeOfDurable returns the destination of the durable subscription whose consumer has the configuration cfg.
func (m *Manager) routeOfDurable(streamName string, cfg jetstream.ConsumerConfig) (router.Route, error) {
	route := router.Route{Pattern: router.Events, Subject: stream.Filters(cfg)[0], Filter: cfg.Metadata[routingPatternKey]}
	if streamName == StoreStreamName {
		route.Pattern = router.Store
	}
	ok := false
	if route.Channel, ok = m.cfg.Router.Channel(route.Pattern, route.Subject); !ok {
		return router.Route{}, ErrDurableDestinationMismatch
	}
	return route, nil
}

// CheckDurable returns nil if the durable subscription exists and its destination is route.
func (m *Manager) CheckDurable(route router.Route, id DurableID) error {
	_, cfg, err := m.findDurable(route, id)
	if err != nil {
		return err
	}
	return id.checkConsumerMatches(cfg, route, nil)
}

// DeleteDurable deletes a durable subscription and its position. The route selects the streams to search. JetStream
// immediately notifies the attached clients that have an open pull request. A client whose prefetch is used up has no
// such request, and notices the deletion within a few seconds.
func (m *Manager) DeleteDurable(route router.Route, id DurableID) error {
	streamName, cfg, err := m.findDurable(route, id)
	if err != nil {
		return err
	}
	attempts := 0
	err = m.cfg.Streams.Retry(func(ctx context.Context) error {
		attempts++
		return m.cfg.Broker.JS.DeleteConsumer(ctx, streamName, cfg.Durable)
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
	m.cfg.Logger.Info("durable subscription deleted by its client", "subscription", DurableKey{streamName, cfg.Durable}.ID(), "name", id.Name)
	if streamName == durableTopicsStreamName {
		m.schedulePruneSubjects()
	}
	return nil
}
