package bridge

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

var (
	// ErrNoDurable says that a durable subscription does not exist, or no longer.
	ErrNoDurable = errors.New("no such durable subscription")
	// ErrDurableFilter says that a durable subscription exists for another destination.
	ErrDurableFilter = errors.New("the durable subscription has another destination")
	// ErrDurableStart says that a durable subscription began elsewhere.
	ErrDurableStart = errors.New("the durable subscription has another start")
	// ErrDurableSelector says that a durable subscription has another selector.
	ErrDurableSelector = errors.New("the durable subscription has another selector")
	// ErrDurableLimit says that making one more durable subscription would pass the limit.
	ErrDurableLimit = errors.New("too many durable subscriptions")
)

const (
	// durablePrefix begins the consumer names of durable subscriptions.
	durablePrefix = "d_"
	// Where a consumer's metadata keeps whose subscription it is, its name, where it began and which messages it wants.
	identityKey = "natstomp_identity"
	nameKey     = "natstomp_name"
	startKey    = "natstomp_start"
	selectorKey = "natstomp_selector"
	patternKey  = "natstomp_pattern" // of an exchange, where the filter takes more
)

// DurableID names a durable subscription. Both parts together do.
type DurableID struct {
	// Identity is whose it is.
	Identity string
	// Name is what the client calls it.
	Name string
	// Queue says that it is nobody's: it stands for the queue of a virtual topic, whose channel is its name.
	Queue bool
}

// consumer is the name on NATS (DESIGN section 2, names on NATS).
func (id DurableID) consumer() string {
	owner := strconv.Itoa(len(id.Identity)) + ":" + id.Identity
	if id.Queue {
		owner = "queue:"
	}
	sum := sha256.Sum256([]byte(owner + id.Name))
	return durablePrefix + hex.EncodeToString(sum[:8])
}

// SubscribeDurable starts to pull messages of the route's channels for a durable subscription, which is made if there is
// none of that name. above, if not empty, is one more subject that it is for, until somebody attaches without. An empty start
// means: as it is, or Start's default when it is made. What view does not select is acknowledged.
// The rest is as with SubscribeQueue.
func (b *Bridge) SubscribeDurable(route router.Route, above string, id DurableID, start *stream.Start, view message.View, room int, hold stream.Hold, r stream.Receiver) (*stream.Subscription, error) {
	d, err := b.attach(route, above, id, start, view.Selector.String())
	if err != nil {
		return nil, err
	}
	return d.Subscribe(stream.SubscribeOptions{View: view.Of(route), Room: room, Hold: hold}, r)
}

// attach returns the durable subscription, made if need be.
func (b *Bridge) attach(route router.Route, above string, id DurableID, start *stream.Start, selector string) (*stream.Consumer, error) {
	st, err := b.home(route, id, start)
	if err != nil {
		return nil, err
	}
	filters := []string{filterOf(route)}
	if above != "" {
		filters = append(filters, above)
	}
	var c jetstream.Consumer
	made, isNew := false, false
	err = b.Streams.Retry(func(ctx context.Context) (err error) {
		c, err = b.cfg.Broker.JS.Consumer(ctx, st.Name, id.consumer())
		if errors.Is(err, jetstream.ErrConsumerNotFound) {
			made, isNew = true, true
			c, err = b.makeDurable(ctx, st.Name, filters, id, start, map[string]string{selectorKey: selector, patternKey: route.Filter})
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("attaching to %s of %s: %w", id.consumer(), st.Name, err)
	}
	cfg := c.CachedInfo().Config
	if err := id.same(cfg, route, start); err != nil {
		return nil, err
	}
	if cfg.Metadata[selectorKey] != selector {
		return nil, ErrDurableSelector
	}
	if !slices.Equal(filtersOf(cfg), filters) { // Its position stays.
		stream.SetFilters(&cfg, filters)
		err := b.Streams.Retry(func(ctx context.Context) error {
			_, err := b.cfg.Broker.JS.UpdateConsumer(ctx, st.Name, cfg)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("changing the filter of %s of %s: %w", id.consumer(), st.Name, err)
		}
		made = true
	}
	d := st.Consumer(id.consumer(), cfg, ErrNoDurable)
	d.Born, d.Filters, d.Least = c.CachedInfo().Created, filters, cfg.OptStartSeq
	if cfg.OptStartTime != nil {
		d.Since = *cfg.OptStartTime
	}
	if st.Name != durablesStream {
		return d, nil
	}
	err = b.storedTopics.keep(filters, made)
	if errors.Is(err, ErrKeptInPart) && isNew {
		err = errors.Join(err, b.DeleteDurable(route, id)) // Nothing would ever come.
	}
	return d, err
}

// home returns the stream that a durable subscription is in, or is to be made in.
func (b *Bridge) home(route router.Route, id DurableID, start *stream.Start) (*stream.Stream, error) {
	if route.Pattern == router.Events {
		return b.storedTopics.home(route, id, start)
	}
	return b.replayed(route)
}

// filtersOf are the subjects that a consumer is for.
func filtersOf(cfg jetstream.ConsumerConfig) []string {
	if len(cfg.FilterSubjects) > 0 {
		return cfg.FilterSubjects
	}
	return []string{cfg.FilterSubject}
}

// makeDurable makes the consumer of a durable subscription, with metadata that say which messages it wants. Where another node was faster it
// returns that one.
func (b *Bridge) makeDurable(ctx context.Context, in string, filters []string, id DurableID, start *stream.Start, wants map[string]string) (jetstream.Consumer, error) {
	if err := b.roomForDurable(ctx, in); err != nil {
		return nil, err
	}
	if start == nil {
		start = &stream.Start{}
	}
	cfg := sharedConfig(id.consumer())
	cfg.Description = "natstomp durable subscription"
	cfg.Metadata = map[string]string{identityKey: id.Identity, nameKey: id.Name, startKey: start.String()}
	for key, value := range wants {
		if value != "" {
			cfg.Metadata[key] = value
		}
	}
	stream.SetFilters(&cfg, filters)
	start.Apply(&cfg)
	c, err := b.cfg.Broker.JS.CreateConsumer(ctx, in, cfg)
	if errors.Is(err, jetstream.ErrConsumerExists) || errors.Is(err, jetstream.ErrConsumerNameAlreadyInUse) {
		c, err = b.cfg.Broker.JS.Consumer(ctx, in, cfg.Durable)
	}
	return c, err
}

// roomForDurable holds the durable subscriptions of a stream to their limit.
func (b *Bridge) roomForDurable(ctx context.Context, stream string) error {
	limit := b.cfg.Store.Durables
	if limit == 0 {
		return nil
	}
	names, err := b.consumerNames(ctx, stream)
	if err != nil {
		return err
	}
	n := 0
	for _, name := range names {
		if strings.HasPrefix(name, durablePrefix) {
			n++
		}
	}
	if n >= limit {
		return fmt.Errorf("%w: %d", ErrDurableLimit, limit)
	}
	return nil
}

func (b *Bridge) consumerNames(ctx context.Context, stream string) (names []string, err error) {
	s, err := b.cfg.Broker.JS.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	list := s.ConsumerNames(ctx)
	for name := range list.Name() {
		names = append(names, name)
	}
	return names, list.Err()
}

// same says whether the consumer that exists is what the client asks for.
func (id DurableID) same(have jetstream.ConsumerConfig, route router.Route, start *stream.Start) error {
	switch {
	case have.Metadata[identityKey] != id.Identity || have.Metadata[nameKey] != id.Name:
		return fmt.Errorf("consumer %s is another's", have.Durable)
	case filtersOf(have)[0] != filterOf(route) || have.Metadata[patternKey] != route.Filter:
		return ErrDurableFilter
	case start != nil && have.Metadata[startKey] != start.String():
		return ErrDurableStart
	}
	return nil
}

// DurableRoute returns the destination of a durable subscription: what a session needs the right to read to delete it without
// naming that.
func (b *Bridge) DurableRoute(id DurableID) (router.Route, error) {
	stream, have, err := b.findDurable(router.Route{}, id)
	if err != nil {
		return router.Route{}, err
	}
	route := router.Route{Pattern: router.Events, Subject: filtersOf(have)[0], Filter: have.Metadata[patternKey]}
	if stream == storeStream {
		route.Pattern = router.Store
	}
	ok := false
	if route.Channel, ok = b.cfg.Router.Channel(route.Pattern, route.Subject); !ok {
		return router.Route{}, ErrDurableFilter
	}
	return route, nil
}

// CheckDurable returns nil if a durable subscription is one to the destination of route.
func (b *Bridge) CheckDurable(route router.Route, id DurableID) error {
	_, have, err := b.findDurable(route, id)
	if err != nil {
		return err
	}
	return id.same(have, route, nil)
}

// findDurable looks for a durable subscription to a destination like route, or to any if that is empty, and returns its stream
// and what it is.
func (b *Bridge) findDurable(route router.Route, id DurableID) (stream string, have jetstream.ConsumerConfig, err error) {
	look := []string{durablesStream, topicsStream, storeStream}
	switch {
	case route.Pattern == router.Events:
		look = look[:2]
	case route.Bound != nil:
		look = []string{route.Bound.Stream}
	case route.Pattern == router.Store:
		look = look[2:]
	}
	err = b.Streams.Retry(func(ctx context.Context) (err error) {
		for _, stream = range look {
			if have, err = b.durableConfig(ctx, stream, id); !errors.Is(err, ErrNoDurable) {
				return err
			}
		}
		if route.Pattern == router.Store {
			return err
		}
		names, found := b.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(cmp.Or(route.Subject, ">"))), "" // One of a topic may be in a stream of somebody else.
		for name := range names.Name() {
			if found != "" || name == storeStream || slices.Contains(look, name) || internalStream(name) {
				continue // To the end, or who lists them waits.
			}
			if have, err = b.durableConfig(ctx, name, id); err == nil {
				found = name
			}
		}
		if stream = found; found == "" {
			return errors.Join(names.Err(), ErrNoDurable)
		}
		return nil
	})
	return stream, have, err
}

// internalStream says whether a stream is a queue's, a bucket's or natstomp's own, where no durable subscription is.
func internalStream(name string) bool {
	return slices.ContainsFunc([]string{queueStreamPrefix, "KV_", "OBJ_", "natstomp_"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// durableConfig returns what a durable subscription of a stream is, or ErrNoDurable.
func (b *Bridge) durableConfig(ctx context.Context, stream string, id DurableID) (have jetstream.ConsumerConfig, err error) {
	c, err := b.cfg.Broker.JS.Consumer(ctx, stream, id.consumer())
	if errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		return have, ErrNoDurable
	}
	if err != nil {
		return have, err
	}
	return c.CachedInfo().Config, nil
}

// DeleteDurable removes a durable subscription to a destination like route; its position is gone with it. Others who read from it
// learn that from JetStream, or within some seconds if they have no room for more.
func (b *Bridge) DeleteDurable(route router.Route, id DurableID) error {
	stream, _, err := b.findDurable(route, id)
	if err != nil {
		return err
	}
	tries := 0
	err = b.Streams.Retry(func(ctx context.Context) error {
		tries++
		return b.cfg.Broker.JS.DeleteConsumer(ctx, stream, id.consumer())
	})
	if errors.Is(err, jetstream.ErrConsumerNotFound) {
		if tries > 1 {
			err = nil // It was deleted, the answer got lost.
		} else {
			err = ErrNoDurable
		}
	}
	if err != nil {
		return err
	}
	if stream == durablesStream {
		b.storedTopics.tidySoon()
	}
	return nil
}
