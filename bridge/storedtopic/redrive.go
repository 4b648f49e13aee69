package storedtopic

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/selector"
)

// A dead letter returns to its subscription as a new message on its topic. The message names the subscription's
// consumer, and all other subscribers skip it; see message.RecipientHeaders.

// Recipient is a subscription to which dead letters can return. The zero value accepts none.
type Recipient struct {
	manager *Manager
	durable Durable
	options message.DeliveryOptions
}

// FindRecipient returns the current state of a subscription. The result is the zero value if the subscription does not
// exist, reads from a stream that natstomp has not created, or has not reached its start position.
func (m *Manager) FindRecipient(key DurableKey) (Recipient, error) {
	if m.ownStream(key.Stream) == nil || key.Consumer == "" || !broker.IsValidName([]byte(key.Consumer)) {
		return Recipient{}, nil
	}
	var d Durable
	err := m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		d, err = m.fetchDurableState(ctx, key)
		return err
	})
	if errors.Is(err, ErrNoDurable) {
		return Recipient{}, nil
	} else if err != nil {
		return Recipient{}, err
	}
	if cfg := &d.info.Config; cfg.OptStartSeq > d.info.Delivered.Stream+1 || cfg.OptStartTime != nil && cfg.OptStartTime.After(d.info.TimeStamp) {
		return Recipient{}, nil
	}
	options := message.DeliveryOptions{}
	if !d.Topic.Wildcard {
		options.Destination = d.Destination()
	}
	if options.Selector, err = selector.Parse(d.Selector); err != nil {
		return Recipient{}, err
	}
	return Recipient{m, d, options.ForRoute(d.Topic)}, nil
}

// Route returns the topic to which msg must be sent. ok is false if the subscription would not deliver msg.
func (r *Recipient) Route(msg *nats.Msg) (topic router.Route, ok bool) {
	m, d := r.manager, &r.durable
	if m == nil || !router.AnyCovers(d.filters, msg.Subject) {
		return topic, false
	}
	// After a change of destinations.stored_topics, another stream may store the topic.
	if d.Stream != StoreStreamName && m.subjectIndex.Load().findStream(msg.Subject) != m.ownStream(d.Stream) {
		return topic, false
	}
	topic = m.cfg.Router.StoredTopicRoute(d.Topic.Pattern, d.Stream, msg.Subject, "")
	topic.Binding = nil // It has only mapped the channel to the subject.
	_, ok = r.options.DestinationFor(m.cfg.Router, msg.Subject)
	meta := message.Metadata{Sequence: d.info.Delivered.Stream + 1, Timestamp: time.Now().UnixMilli()}
	return topic, ok && topic.Channel != "" && message.MatchesSelector(r.options.Selector, m.cfg.MessageDefaults, msg, &meta)
}
