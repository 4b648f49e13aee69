package session

import (
	"slices"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// parseDispatchOptions adds the priorities and the request to be exclusive to opts, if s is a consumer of a queue.
func (s *consumerSubscription) parseDispatchOptions(f *frame.Frame, opts *message.DeliveryOptions) error {
	if s.route.Pattern != router.Queues {
		return nil
	}
	err := headers.ParseDispatchOptions(f, opts)
	s.priority, s.isExclusive = opts.ConsumerPriority, opts.IsExclusive
	return err
}

// parseQueueSend fills in the options of a SEND to a queue. destination names the queue. If it is empty, the
// destination header of f is used.
func (c *Conn) parseQueueSend(f *frame.Frame, s *bridge.Send, destination string) error {
	parse := func(f *frame.Frame) (err error) {
		if s.Options, err = c.identity.sendOptions(f); err == nil {
			s.QueueArguments, err = c.parseQueueArguments(f, &s.Route, destination)
		}
		return err
	}
	if parse(f) == nil {
		return nil
	}
	// Interpret copies the headers, so a valid SEND avoids it. The message keeps the headers that are ignored.
	return parse(c.env.Dialect.Interpret(f, c.warnAboutHeader(f)))
}

// parseQueueArguments returns those queue arguments of f that the client may set, or nil if f has none. When the queue
// is later looked up, an argument that is not in effect causes a warning, or an error if it would keep more messages.
// destination names the queue; if it is empty, the destination header of f is used.
func (c *Conn) parseQueueArguments(f *frame.Frame, route *router.Route, destination string) (*queue.ArgumentsRequest, error) {
	if route.IsSessionQueue {
		return nil, headers.CheckSessionQueueArguments(f, &c.env.Queues)
	}
	if !headers.HasQueueArguments(f) {
		return nil, nil
	}
	if route.Binding != nil {
		return nil, c.env.Backend.CheckBoundArguments(*route, headers.NewBoundQueueCheck(f))
	}
	if destination == "" {
		destination = f.Get("destination")
	}
	queueTarget := exchange.Target{Destination: destination, Route: *route}
	wanted, err := headers.QueueArguments(f, c.warnAboutHeader(f))
	if err != nil {
		return nil, err
	}
	target, isTargetPermitted, err := c.parseDeadLetterTarget(f, route)
	if err != nil {
		return nil, err
	}
	request := &queue.ArgumentsRequest{}
	may := func(action authz.Action) bool { // The frame has already passed the check for its own action.
		return (action == authz.Write) == (f.Command == frame.Send) || c.isPermitted(action, queueTarget)
	}
	// These arguments discard, reject or reorder the messages of other clients. A dead-letter queue is usually created
	// long after its source, so a producer could otherwise destroy the dead letters of a queue that is in use.
	if wanted != (queue.Arguments{}) && may(authz.Write) && (!route.IsDeadLetterQueue() || may(authz.Read)) {
		request.Arguments = wanted
	}
	// Without the read permission, a producer could have the messages of others moved to a queue that it can read.
	if wanted.DeadLetterQueue = target; isTargetPermitted && may(authz.Read) {
		request.DeadLetterQueue = target
	} else if target != "" {
		if err := headers.RefuseExpiryWithoutTarget(f, wanted); err != nil {
			return nil, err
		}
	}
	// A consumer's x-max-priority also applies to an existing queue, unless a setting overrides it.
	canRaiseMaxPriority := f.Command == frame.Subscribe && resolve.QueueSettingFor(&c.env.Queues, route.Channel).MaxPriority == 0
	request.Check = headers.NewRetentionCheck(f, wanted)
	request.OnQueueFound = func(inEffect queue.Arguments) {
		if canRaiseMaxPriority {
			inEffect.MaxPriority = max(inEffect.MaxPriority, wanted.MaxPriority)
		}
		for _, header := range wanted.DifferingHeaders(inEffect) {
			rule := compat.ArgumentDiffers
			if slices.Contains(wanted.DifferingHeaders(request.Arguments), header) {
				rule = compat.ArgumentNotPermitted
			}
			c.warn(rule, []byte(header), []byte(destination))
		}
	}
	return request, nil
}

// checkTopicRetention refuses a frame to a topic that asks to keep messages longer than the topic's stream does.
func (c *Conn) checkTopicRetention(f *frame.Frame, route *router.Route, scope compat.Scope) error {
	isDurable := scope == compat.SubscribeDurable || scope == compat.SubscribeVirtualTopic
	if _, hasMaxAge := f.Lookup("x-max-age"); !hasMaxAge && (!isDurable || !headers.HasQueueArguments(f)) {
		return nil
	}
	check := func(history, backlog time.Duration) error {
		if err := headers.CheckMaxAge(f, history); err != nil || !isDurable {
			return err
		}
		return headers.CheckUnusedArguments(f, queue.Arguments{MessageTTL: backlog})
	}
	switch {
	case check(time.Nanosecond, time.Nanosecond) == nil:
		return nil // Any retention will do, so the frame need not wait for NATS.
	case route.Pattern != router.Queues && route.Binding != nil && route.Binding.Stream != "":
		return c.env.Backend.CheckBoundArguments(*route, func(a queue.Arguments) error { return check(a.MessageTTL, a.MessageTTL) })
	case route.Pattern == router.Store, route.Pattern == router.Events && router.AnyCovers(c.env.StoredTopics, route.Subject):
		history, backlog, err := c.env.Backend.StoredTopicAges(*route)
		if err != nil {
			return err
		}
		return check(history, backlog)
	}
	return check(0, c.env.Store.DurableMaxAge)
}

// parseDeadLetterTarget returns the channel of the queue that f names for the dead letters of source, or "" if it names
// none. isPermitted is true if there is such a queue and the client may send dead letters to it.
func (c *Conn) parseDeadLetterTarget(f *frame.Frame, source *router.Route) (channel string, isPermitted bool, err error) {
	path, err := headers.DeadLetterPath(f, source, c.env.Router, c.env.Exchanges)
	if len(path) == 0 {
		return "", false, err
	}
	// Dead letters must not turn a session queue into an ordinary one.
	target := c.env.Backend.ResolveQueue(path[len(path)-1].Route)
	isDenied := func(t exchange.Target) bool { return !c.isPermitted(authz.Write, t) }
	return target.Channel, !target.IsSessionQueue && !slices.ContainsFunc(path, isDenied), nil
}

// isPermitted is like authorize, for an action whose denial is not an error.
func (c *Conn) isPermitted(action authz.Action, t exchange.Target) bool {
	return c.identity.isAllowed(action, &t.Route) && (c.hooks.Allow == nil || c.askAllowHook(action, &t.Route) == nil)
}
