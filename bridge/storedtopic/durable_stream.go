package storedtopic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// streamForDurable returns the stream that holds a durable subscription, or the stream in which to create it.
func (m *Manager) streamForDurable(route router.Route, id DurableID, startPosition *stream.StartPosition) (*stream.Stream, error) {
	if route.Pattern == router.Events {
		if name, _, err := m.findDurable(route, id); err == nil {
			return m.streamByName(name, route.Binding)
		} else if !errors.Is(err, ErrNoDurable) {
			return nil, err
		}
	}
	return m.streamForNewDurable(route, startPosition)
}

// streamForNewDurable returns the stream in which to create a durable subscription. It fails if no stream is suitable.
func (m *Manager) streamForNewDurable(route router.Route, startPosition *stream.StartPosition) (*stream.Stream, error) {
	switch {
	case route.Pattern != router.Events:
		return m.streamForReplay(route)
	case route.LeadingWildcard, route.ReachesOtherHosts() && m.cfg.Router.HasHosts():
		return nil, ErrDurableLeadingWildcard
	}
	name, coversWholeFilter := "", false
	err := m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		name, coversWholeFilter, err = m.findOverlappingStream(ctx, route.Subject, durableTopicsStreamName)
		return err
	})
	switch allowDurable := m.cfg.AllowDurable; {
	case err != nil:
		return nil, err
	case coversWholeFilter:
		return m.streamByName(name, route.Binding)
	case name != "":
		m.cfg.Logger.Warn("rejected durable subscription because another stream stores some of its topics", "subject", route.Subject, "stream", name)
		return nil, ErrStreamOverlap
	case route.Binding != nil && route.Binding.Stream != "":
		return nil, stream.BindingError(route.Binding, jetstream.ErrStreamNotFound)
	case allowDurable != nil && !allowDurable(route.Subject):
		return nil, ErrDurableNotAllowed
	case startPosition != nil && startPosition.Kind != stream.StartNew:
		return nil, ErrTopicNotStored
	}
	return m.durableTopicsStream.open()
}

// streamByName returns a stream that stores a topic. The topic's binding, which may be nil, must name any stream that
// natstomp did not create.
func (m *Manager) streamByName(name string, binding *router.Binding) (*stream.Stream, error) {
	switch name {
	case topicsStreamName:
		return m.configuredTopicsStream.open()
	case durableTopicsStreamName:
		return m.durableTopicsStream.open()
	}
	if binding == nil || binding.Stream != name {
		return nil, fmt.Errorf("%w: %s", stream.ErrStreamNotBound, name)
	}
	return m.cfg.Streams.BoundStream(binding)
}

// findDurable returns the stream name and consumer configuration of a durable subscription. It searches only the
// streams that can store the route's kind of destination. If route is the zero value, it searches all streams.
func (m *Manager) findDurable(route router.Route, id DurableID) (streamName string, cfg jetstream.ConsumerConfig, err error) {
	candidateStreams := []string{durableTopicsStreamName, topicsStreamName, StoreStreamName}
	switch {
	case route.Pattern == router.Events:
		candidateStreams = candidateStreams[:2]
	case route.Binding != nil:
		candidateStreams = []string{route.Binding.Stream}
	case route.Pattern == router.Store:
		candidateStreams = candidateStreams[2:]
	}
	mayBeAmbiguous := id.Naming == NamedByID && route == router.Route{}
	err = m.cfg.Streams.Retry(func(ctx context.Context) error {
		streamName = ""
		for _, name := range candidateStreams {
			c, err := m.fetchDurable(ctx, name, route, id)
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
		names := m.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(cmp.Or(route.Subject, ">")))
		for name := range names.Name() {
			if streamName != "" || name == StoreStreamName || slices.Contains(candidateStreams, name) || isInternalStream(name) {
				continue // Read the remaining names. Otherwise the goroutine that lists the streams would block.
			}
			if c, err := m.fetchDurable(ctx, name, route, id); err == nil {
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
	return slices.ContainsFunc([]string{queue.StreamPrefix, "KV_", "OBJ_", "natstomp_"}, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
}

// fetchDurable returns the consumer of a durable subscription in a stream, or ErrNoDurable. The route is the zero value
// if the client has not named the destination.
func (m *Manager) fetchDurable(ctx context.Context, streamName string, route router.Route, id DurableID) (jetstream.Consumer, error) {
	name, hasRoute := id.consumerPrefix(), route != router.Route{}
	if hasRoute {
		name = id.consumerName(route)
	} else if id.Naming == NamedByID {
		names, err := m.cfg.Broker.ConsumerNames(ctx, streamName)
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			return nil, err
		}
		switch names = slices.DeleteFunc(names, func(n string) bool { return !strings.HasPrefix(n, name) }); {
		case len(names) > 1:
			return nil, ErrDurableAmbiguous
		case len(names) == 1:
			name = names[0]
		}
	}
	c, err := m.cfg.Broker.JS.Consumer(ctx, streamName, name)
	if errors.Is(err, jetstream.ErrConsumerNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, ErrNoDurable
	}
	return c, err
}
