package storedtopic

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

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
	matches func(msg *nats.Msg, seq uint64) bool
}

// FindRecipient returns the current state of a subscription. The result is the zero value if the subscription does not
// exist, reads from a stream that natstomp has not created, or has not reached its start position. It is also the zero
// value if store.max_messages applies, because the dead letters would push the topic's messages and each other out.
func (m *Manager) FindRecipient(key DurableKey) (Recipient, error) {
	if m.ownStream(key.Stream) == nil || key.Consumer == "" || !broker.IsValidName([]byte(key.Consumer)) {
		return Recipient{}, nil
	}
	var d Durable
	var info *jetstream.StreamInfo
	err := m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		if d, err = m.fetchDurableState(ctx, key); err == nil {
			info, err = m.cfg.Streams.StreamInfo(ctx, key.Stream)
		}
		return err
	})
	if errors.Is(err, ErrNoDurable) || err == nil && info.Config.MaxMsgsPerSubject > 0 {
		return Recipient{}, nil
	} else if err != nil {
		return Recipient{}, err
	}
	if cfg := &d.info.Config; cfg.OptStartSeq > d.info.Delivered.Stream+1 || cfg.OptStartTime != nil && cfg.OptStartTime.After(d.info.TimeStamp) {
		return Recipient{}, nil
	}
	matches, err := m.cfg.newMatcher(&d)
	if err != nil {
		return Recipient{}, err
	}
	return Recipient{m, d, matches}, nil
}

// newMatcher returns a function that reports whether d delivers a message that is stored with the sequence seq.
func (cfg *Config) newMatcher(d *Durable) (matches func(msg *nats.Msg, seq uint64) bool, err error) {
	var options message.DeliveryOptions
	if !d.Topic.Wildcard {
		options.Destination = d.Destination()
	}
	options.Selector, err = selector.Parse(d.Selector)
	options = options.ForRoute(d.Topic)
	return func(msg *nats.Msg, seq uint64) bool {
		_, ok := options.DestinationFor(cfg.Router, msg.Subject)
		meta := message.Metadata{Sequence: seq, Timestamp: time.Now().UnixMilli()}
		return ok && message.MatchesSelector(options.Selector, cfg.MessageDefaults, msg, &meta)
	}, err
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
	return topic, topic.Channel != "" && r.matches(msg, d.info.Delivered.Stream+1)
}
