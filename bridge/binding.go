package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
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
)

// bindingResolver resolves the destinations that the configuration binds to existing JetStream streams and consumers.
type bindingResolver struct {
	b                     *Bridge
	streamsByName         stream.Cache[*stream.Stream]
	subjectsByDestination stream.Cache[string] // caches, by destination, the subject that findSingleSubject chose for SENDs
}

// resolveStream returns the stream that a binding refers to, and caches it. If the binding names only a subject, the
// returned Stream has no name.
func (bs *bindingResolver) resolveStream(binding *router.Binding) (*stream.Stream, error) {
	streamName := binding.Stream
	if streamName == "" {
		streamName = " " + binding.Subject // The leading space keeps this cache key distinct from all stream names.
	}
	return bs.streamsByName.Get(streamName, func() (*stream.Stream, error) { return bs.findStream(binding) })
}

func (bs *bindingResolver) findStream(binding *router.Binding) (*stream.Stream, error) {
	st := stream.NewStream(bs.b.Streams, binding.Stream)
	st.IsOperatorManaged = true
	if binding.Stream == "" {
		return st, nil
	}
	s, err := bs.b.Streams.FindStream(binding.Stream)
	if err != nil {
		return nil, bindingError(binding, err)
	}
	st.MarkExists(s.CachedInfo())
	return st, nil
}

// bindingError wraps a JetStream error with the binding's destination. It translates "not found" and "not a pull
// consumer" into the errors that callers test for.
func bindingError(binding *router.Binding, err error) error {
	if errors.Is(err, jetstream.ErrNotPullConsumer) {
		err = ErrUnsupportedConsumer
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrConsumerNotFound) {
		err = stream.ErrBindingNotFound
	}
	return fmt.Errorf("binding for %s: %w", binding.Destination, err)
}

// resolveStreamAndSubject returns the stream and subject in which a SEND to a bound destination is stored.
func (bs *bindingResolver) resolveStreamAndSubject(route router.Route) (*stream.Stream, string, error) {
	st, err := bs.resolveStream(route.Binding)
	if err != nil || route.Subject != "" {
		return st, route.Subject, err
	}
	subject, err := bs.subjectsByDestination.Get(route.Binding.Destination, func() (string, error) { return bs.findSingleSubject(route.Binding) })
	return st, subject, err
}

// findSingleSubject chooses the subject for SENDs to a binding that names no subject. It looks first at the bound
// consumer's filters and then at the stream's subjects. The first of these lists that consists of exactly one subject
// without wildcards provides the result. If neither list does, the error is ErrNoSubject.
func (bs *bindingResolver) findSingleSubject(binding *router.Binding) (string, error) {
	var subjectLists [][]string
	err := bs.b.Streams.Retry(func(ctx context.Context) error {
		s, err := bs.b.cfg.Broker.JS.Stream(ctx, binding.Stream)
		if err != nil {
			return err
		}
		subjectLists = [][]string{s.CachedInfo().Config.Subjects}
		if binding.Consumer != "" {
			c, err := s.Consumer(ctx, binding.Consumer)
			if err != nil {
				return err
			}
			cfg := c.CachedInfo().Config
			subjectLists = slices.Insert(subjectLists, 0, []string{cfg.FilterSubject}, cfg.FilterSubjects)
		}
		return nil
	})
	if err != nil {
		return "", bindingError(binding, err)
	}
	for _, subjects := range subjectLists {
		if len(subjects) == 1 && subjects[0] != "" && !strings.ContainsAny(subjects[0], "*>") {
			return subjects[0], nil
		}
	}
	return "", fmt.Errorf("binding for %s: %w", binding.Destination, ErrNoSubject)
}

// findConsumer returns the consumer that a destination is bound to, and its current state.
func (bs *bindingResolver) findConsumer(binding *router.Binding) (*stream.Consumer, *jetstream.ConsumerInfo, error) {
	if binding.Consumer == "" {
		return nil, nil, fmt.Errorf("binding for %s: %w", binding.Destination, ErrNoConsumer)
	}
	st, err := bs.resolveStream(binding)
	if err != nil {
		return nil, nil, err
	}
	var c jetstream.Consumer
	err = bs.b.Streams.Retry(func(ctx context.Context) (err error) {
		c, err = bs.b.cfg.Broker.JS.Consumer(ctx, binding.Stream, binding.Consumer)
		return err
	})
	if err != nil {
		return nil, nil, bindingError(binding, err)
	}
	cfg := c.CachedInfo().Config
	if cfg.AckPolicy != jetstream.AckExplicitPolicy {
		return nil, nil, fmt.Errorf("binding for %s: %w", binding.Destination, ErrUnsupportedConsumer)
	}
	return st.NewConsumer(binding.Consumer, cfg, stream.ErrBindingNotFound), c.CachedInfo(), nil
}
