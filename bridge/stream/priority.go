package stream

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

const (
	// group is the one priority group of an exclusive or prioritised queue.
	group = "stomp"
	// pinHeader tells the subscription that has an exclusive queue what it is known by.
	pinHeader = "Nats-Pin-Id"
	// pinTTL is after what time an exclusive queue passes to another subscription when that which has it is silent.
	pinTTL = AckWait
	// pinPause bounds how long an exclusive queue delivers nothing while it passes on.
	pinPause = 3 * time.Second
	// topPriority is the largest priority of a subscription; JetStream counts the other way round.
	topPriority = 9
)

// Policy says how the subscriptions of a consumer share it.
type Policy uint8

const (
	// Shared gives each message to one of the subscriptions, as they have room.
	Shared Policy = iota
	// Exclusive gives all messages to one subscription, as long as that is there.
	Exclusive
	// Prioritized gives a message to a subscription only when none of a higher priority has room.
	Prioritized
)

// Apply has a consumer be shared so.
func (p Policy) Apply(cfg *jetstream.ConsumerConfig) {
	switch p {
	case Exclusive:
		cfg.PriorityPolicy, cfg.PriorityGroups, cfg.PinnedTTL = jetstream.PriorityPolicyPinned, []string{group}, pinTTL
	case Prioritized:
		cfg.PriorityPolicy, cfg.PriorityGroups = jetstream.PriorityPolicyPrioritized, []string{group}
	case Shared:
	}
}

// setPin notes what an exclusive queue knows the subscription by, empty while it has not the queue, and what each pull tells the
// consumer because of its policy.
func (s *Subscription) setPin(pin string) {
	s.pin = pin
	switch {
	case s.d.Policy == Prioritized:
		s.group = []byte(`,"group":"` + group + `","priority":` + strconv.Itoa(topPriority-s.Priority))
	case s.d.Policy == Exclusive && pin == "":
		s.group = []byte(`,"group":"` + group + `"`)
	case s.d.Policy == Exclusive:
		s.group = []byte(`,"group":"` + group + `","id":"` + pin + `"`)
	}
}

// keepPin keeps an exclusive queue while no pull is open, since its messages wait for the client: it asks for a message
// that is too small to exist.
func (s *Subscription) keepPin() {
	if s.pin == "" || time.Since(s.pinned) < pinTTL/3 {
		return
	}
	s.pinned = time.Now()
	request := append(append([]byte(`{"batch":1,"max_bytes":1,"no_wait":true`), s.group...), '}')
	if err := s.c.cfg.Broker.Control.PublishRequest(s.next(), s.inbox+".pin", request); err != nil {
		s.c.log.Debug("exclusive queue may pass on", "stream", s.source.Name, "err", err)
	}
}

// pausePinned keeps an exclusive queue from delivering until resume is called, or for a moment if it is not: whoever
// waits for a queue that is another's makes JetStream put what is given back behind the rest, one by one.
func (s *Subscription) pausePinned() (resume func()) {
	if s.pin == "" {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	if _, err := s.c.cfg.Broker.JS.PauseConsumer(ctx, s.source.Name, s.from.Name, time.Now().Add(pinPause)); err != nil {
		s.c.log.Debug("exclusive queue may pass on out of order", "stream", s.source.Name, "err", err)
	}
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
		defer cancel()
		if _, err := s.c.cfg.Broker.JS.ResumeConsumer(ctx, s.source.Name, s.from.Name); err != nil {
			s.c.log.Debug("exclusive queue passes on later", "stream", s.source.Name, "err", err)
		}
	}
}

// unpin lets an exclusive queue pass to the next subscription at once, unless it has done so already.
func (s *Subscription) unpin() {
	if s.pin == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	c, err := s.c.cfg.Broker.JS.Consumer(ctx, s.source.Name, s.from.Name)
	if err == nil && slices.ContainsFunc(c.CachedInfo().PriorityGroups, func(g jetstream.PriorityGroupState) bool { return g.PinnedClientID == s.pin }) {
		err = s.c.cfg.Broker.Call(ctx, "CONSUMER.UNPIN."+s.source.Name+"."+s.from.Name, map[string]any{"group": group}, &broker.Response{})
	}
	if err != nil {
		s.c.log.Debug("exclusive queue passes on later", "stream", s.source.Name, "err", err)
	}
}
