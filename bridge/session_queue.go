package bridge

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ResolveQueue returns the route of a session queue if route has the name of one and no ordinary queue has that name.
// Otherwise it returns route. The result can change when an ordinary queue is deleted, so it must not be cached.
// ResolveQueue does not block.
func (b *Bridge) ResolveQueue(route router.Route) router.Route {
	matches := b.cfg.IsSessionQueue
	if matches == nil || route.Pattern != router.Queues || !matches(route.Channel) || b.Queues.Has(route.Channel) {
		return route
	}
	return b.cfg.Router.SessionQueue(route)
}

// QueueExists reports whether route names a queue of any kind that exists or is configured. A wildcard names none. See
// queue.Manager.Exists for blocking and errors.
func (b *Bridge) QueueExists(route router.Route, use router.Use) (bool, error) {
	switch {
	case route.VirtualTopicChannel() != "":
		return true, nil
	case route.Wildcard:
		return false, nil
	case route.Binding != nil, b.ResolveQueue(route).IsSessionQueue:
		return true, nil
	}
	return b.Queues.Exists(route.Channel, use == router.Send)
}

// AdmitToSessionQueues checks the messages to session queues among sends against the limits of those queues, and
// reserves their places. It may wait for NATS. Call it once before the messages are stored. Unless it fails, call
// release afterwards, which does not block.
func (b *Bridge) AdmitToSessionQueues(sends []Send) (release func(), err error) {
	if !slices.ContainsFunc(sends, func(s Send) bool { return s.Route.IsSessionQueue }) {
		return func() {}, nil
	}
	counts, channels := make(map[string]int), make(map[string]string) // by subject
	for i := range sends {
		s := &sends[i]
		if !s.Route.IsSessionQueue {
			continue
		}
		if err := b.SessionQueues.CheckName(s.Route.Subject); err != nil {
			return nil, err
		}
		counts[s.Route.Subject]++
		channels[s.Route.Subject] = s.Route.Channel
	}
	var releases []func()
	release = func() {
		for _, releaseQueue := range releases {
			releaseQueue()
		}
	}
	for _, subject := range slices.Sorted(maps.Keys(counts)) {
		releaseQueue, err := b.SessionQueues.Reserve(subject, counts[subject])
		if errors.Is(err, sessionqueue.ErrFull) {
			err = fmt.Errorf("%w: %w", err, &stream.FullError{Queue: channels[subject], Limit: "queues.session_max_length"})
		}
		if err != nil {
			release()
			return nil, err
		}
		releases = append(releases, releaseQueue)
	}
	return release, nil
}

// finishSessionPublish wraps the callback of a publish to session queues. It calls release, and tells the client which
// limits apply.
func finishSessionPublish(release func(), done func(error)) func(error) {
	return func(err error) {
		release()
		if errors.Is(err, stream.ErrQueueFull) {
			err = sessionqueue.ErrFull
		}
		done(err)
	}
}
