package stream

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

var (
	// ErrUnsupportedConsumer means that a destination is bound to a consumer that is not a pull consumer with explicit
	// acks.
	ErrUnsupportedConsumer = errors.New("the consumer is not a pull consumer with explicit acks")
	// ErrNoSubject means that natstomp cannot choose a subject for a SEND to a destination that is bound to an existing
	// stream. The binding names no subject, and neither its consumer nor its stream has exactly one literal subject.
	ErrNoSubject = errors.New("the binding has no subject")
	// ErrStreamNotBound means that a durable subscription would read a topic from a stream that natstomp did not
	// create. That is allowed only if the topic's binding names the stream.
	ErrStreamNotBound = errors.New("the topic is not bound to the stream that stores it")
	// ErrNoConsumer means that a queue's binding names no consumer to read from.
	ErrNoConsumer = errors.New("the binding has no consumer")
	// ErrUnsafeConsumer means that a destination is bound to a consumer that a restart of NATS can make skip messages.
	ErrUnsafeConsumer = errors.New("the consumer is replicated and not in memory")
)

// BoundStream returns the stream that a binding refers to, and caches it. If the binding names only a subject, the
// returned Stream has no name. A binding is refused until it has passed CheckBoundSubjects.
func (c *Client) BoundStream(binding *router.Binding) (*Stream, error) {
	if _, err := c.checkedBindings.Get(binding.Destination, func() (bool, error) {
		return true, c.Retry(func(ctx context.Context) error { return c.CheckBoundSubjects(ctx, binding) })
	}); err != nil {
		return nil, BindingError(binding, err)
	}
	streamName := binding.Stream
	if streamName == "" {
		streamName = " " + binding.Subject // The leading space keeps this cache key distinct from all stream names.
	}
	return c.boundStreams.Get(streamName, func() (*Stream, error) { return c.findBoundStream(binding) })
}

func (c *Client) findBoundStream(binding *router.Binding) (*Stream, error) {
	st := NewStream(c, binding.Stream)
	st.IsOperatorManaged = true
	if binding.Stream == "" {
		return st, nil
	}
	s, err := c.FindStream(binding.Stream)
	if err != nil {
		return nil, BindingError(binding, err)
	}
	st.MarkExists(s.CachedInfo())
	return st, nil
}

// BindingError wraps a JetStream error with the binding's destination. It translates "not found" and "not a pull
// consumer" into the errors that callers test for.
func BindingError(binding *router.Binding, err error) error {
	if errors.Is(err, jetstream.ErrNotPullConsumer) {
		err = ErrUnsupportedConsumer
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound) {
		err = ErrBindingNotFound
	}
	return fmt.Errorf("binding for %s: %w", binding.Destination, err)
}

// BoundStreamAndSubject returns the stream and subject in which a SEND to a bound destination is stored.
func (c *Client) BoundStreamAndSubject(route router.Route) (*Stream, string, error) {
	st, err := c.BoundStream(route.Binding)
	if err == nil && route.Binding.Consumer != "" && c.cfg.Broker.IsExternal() {
		_, err = c.safeBindings.Get(route.Binding.Destination, func() (bool, error) { return true, c.checkSafeToSend(route.Binding) })
		if errors.Is(err, jetstream.ErrConsumerNotFound) {
			err = nil // The stream can store the message without it. The next SEND checks again.
		}
	}
	if err != nil || route.Subject != "" {
		return st, route.Subject, err
	}
	subject, err := c.boundSubjects.Get(route.Binding.Destination, func() (string, error) { return c.findSingleSubject(route) })
	return st, subject, err
}

func (c *Client) checkSafeToSend(binding *router.Binding) error {
	info, err := c.ConsumerInfo(binding.Stream, binding.Consumer)
	if err == nil && c.IsUnsafeConsumer(info) {
		return BindingError(binding, ErrUnsafeConsumer)
	}
	return err
}

// CheckBoundConfig returns the result of check for the configuration of the stream that stores a bound destination. It
// reads the configuration once, and again after check has failed.
func (c *Client) CheckBoundConfig(route router.Route, check func(*jetstream.StreamConfig) error) error {
	binding := route.Binding
	read := func() (*jetstream.StreamConfig, error) { return c.readBoundConfig(route) }
	cfg, err := c.boundConfigs.Get(binding.Destination, read)
	if err == nil && binding.Stream == "" && !router.AnyCovers(cfg.Subjects, route.Subject) {
		cfg, err = read() // The destinations under a prefix can have different streams.
	}
	if err != nil {
		return BindingError(binding, err)
	}
	if err = check(cfg); err != nil {
		c.boundConfigs.forget(binding.Destination)
	}
	return err
}

// readBoundConfig returns the configuration of the stream that a binding names, or else of the one that has the
// route's subject.
func (c *Client) readBoundConfig(route router.Route) (cfg *jetstream.StreamConfig, err error) {
	err = c.Retry(func(ctx context.Context) (err error) {
		name := route.Binding.Stream
		if name == "" {
			if name, err = c.cfg.Broker.JS.StreamNameBySubject(ctx, route.Subject); err != nil {
				return err
			}
		}
		s, err := c.cfg.Broker.JS.Stream(ctx, name)
		if err == nil {
			cfg = &s.CachedInfo().Config
		}
		return err
	})
	return cfg, err
}

// IsUnsafeConsumer reports whether a restarted server can take a bound consumer's unacked messages for acked (see
// TestServerLosesUnackedMessages). natstomp cannot find those, because native clients may have acked them.
func (c *Client) IsUnsafeConsumer(info *jetstream.ConsumerInfo) bool {
	return c.cfg.Broker.IsExternal() && info.Cluster != nil && len(info.Cluster.Replicas) > 0 && !info.Config.MemoryStorage
}

// findSingleSubject chooses the subject for SENDs to a binding that names no subject. It looks first at the bound
// consumer's filters and then at the stream's subjects. The first of these lists that consists of exactly one subject
// without wildcards provides the result. If neither list does, the error is ErrNoSubject. With a policy, that is also
// the error if the message could reach another destination.
func (c *Client) findSingleSubject(route router.Route) (string, error) {
	binding := route.Binding
	if c.cfg.HasPolicy && c.cfg.Router.SharesStream(route) {
		return "", BindingError(binding, ErrNoSubject)
	}
	var subjectLists [][]string
	err := c.Retry(func(ctx context.Context) (err error) {
		subjectLists, err = c.listBoundSubjects(ctx, binding)
		return err
	})
	if err != nil {
		return "", BindingError(binding, err)
	}
	for _, subjects := range subjectLists {
		if len(subjects) == 1 && !strings.ContainsAny(subjects[0], "*>") {
			return subjects[0], nil
		}
	}
	return "", fmt.Errorf("binding for %s: %w", binding.Destination, ErrNoSubject)
}

// listBoundSubjects returns the filters of a binding's consumer, if it has any, and then the subjects of its stream.
func (c *Client) listBoundSubjects(ctx context.Context, binding *router.Binding) (lists [][]string, err error) {
	s, err := c.cfg.Broker.JS.Stream(ctx, binding.Stream)
	if err != nil {
		return nil, err
	}
	if binding.Consumer != "" {
		consumer, err := s.Consumer(ctx, binding.Consumer)
		if err != nil {
			return nil, err
		}
		if cfg := consumer.CachedInfo().Config; cfg.FilterSubject != "" {
			lists = append(lists, []string{cfg.FilterSubject})
		} else if len(cfg.FilterSubjects) > 0 {
			lists = append(lists, cfg.FilterSubjects)
		}
	}
	return append(lists, s.CachedInfo().Config.Subjects), nil
}

// CheckBoundSubjects returns an error that wraps router.ErrSharedBinding if there is a policy, and another destination
// reaches the subjects that a binding reads. It asks NATS for the subjects that the configuration does not name.
func (c *Client) CheckBoundSubjects(ctx context.Context, binding *router.Binding) error {
	if !c.cfg.HasPolicy || binding.Subject != "" && binding.Consumer == "" {
		return nil
	}
	lists, err := c.listBoundSubjects(ctx, binding)
	for _, subjects := range lists { // The binding reads only the subjects that match all lists.
		if err = c.cfg.Router.CheckBindingIsExclusive(*binding, subjects...); err == nil {
			break
		}
	}
	if errors.Is(err, router.ErrSharedBinding) {
		c.checkedBindings.forget(binding.Destination) // The stream may have changed since BoundStream accepted it.
	}
	return err
}

// BoundConsumer returns the consumer that a destination is bound to, and its current state.
func (c *Client) BoundConsumer(binding *router.Binding) (*Consumer, *jetstream.ConsumerInfo, error) {
	if binding.Consumer == "" {
		return nil, nil, fmt.Errorf("binding for %s: %w", binding.Destination, ErrNoConsumer)
	}
	st, err := c.BoundStream(binding)
	if err != nil {
		return nil, nil, err
	}
	var consumer jetstream.Consumer
	err = c.Retry(func(ctx context.Context) (err error) {
		consumer, err = c.cfg.Broker.JS.Consumer(ctx, binding.Stream, binding.Consumer)
		return err
	})
	if err != nil {
		return nil, nil, BindingError(binding, err)
	}
	cfg := consumer.CachedInfo().Config
	if cfg.AckPolicy != jetstream.AckExplicitPolicy {
		return nil, nil, fmt.Errorf("binding for %s: %w", binding.Destination, ErrUnsupportedConsumer)
	}
	if !binding.Drain && c.IsUnsafeConsumer(consumer.CachedInfo()) {
		return nil, nil, BindingError(binding, ErrUnsafeConsumer)
	}
	return st.NewConsumer(binding.Consumer, cfg, ErrBindingNotFound), consumer.CachedInfo(), nil
}
