package migrate

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

const (
	// maxParallelQueues is the number of queues that are moved at the same time without --follow.
	maxParallelQueues = 32
	// statisticsDelay is how old the counts of RabbitMQ's management API can be.
	statisticsDelay = 10 * time.Second
	// relistInterval is how often --all looks for new queues with --follow.
	relistInterval = 10 * time.Second
)

// migration is one run of the command "migrate messages".
type migration struct {
	messagesFlags
	source, target client.Target
	sourceProduct  string
	routes         []*route
	routesByKey    map[routeKey]*route
	progress       *progress
}

// add adds r, unless another route has its source. That route then learns of the dead-letter target of r.
func (m *migration) add(r *route) {
	if known := m.routesByKey[r.routeKey]; known == nil {
		m.routesByKey[r.routeKey] = r
		m.routes = append(m.routes, r)
	} else if r.isDefinitionKnown.Load() {
		known.hasDeadLetterTarget.CompareAndSwap(false, r.hasDeadLetterTarget.Load())
		known.isDefinitionKnown.Store(true)
	}
}

func (m *migration) defaultSourceHost() string { return cmp.Or(m.from.VirtualHost, defaultHost) }

func (m *migration) sourceOf(host string) client.Target {
	t := m.source
	t.VirtualHost = host
	return t
}

// targetOf returns the target for the messages of a virtual host of the source.
func (m *migration) targetOf(host string) client.Target {
	t := m.target
	t.VirtualHost = cmp.Or(m.to.VirtualHost, host)
	return t
}

// run moves the messages. It returns an error if it cannot start. The outcome for each queue is in m.routes.
func (m *migration) run(ctx context.Context, named []*route) error {
	// Log in to both brokers first, so that --follow does not keep trying a wrong address or password.
	for _, t := range []client.Target{m.targetOf(m.defaultSourceHost()), m.sourceOf(m.defaultSourceHost())} {
		c, err := dial(ctx, t, 0)
		if err != nil {
			return err
		}
		c.close()
		m.sourceProduct = c.product
	}
	for _, r := range named {
		m.add(r)
	}
	if m.definitions != "" {
		if err := m.addDefinedQueues(); err != nil {
			return err
		}
	}
	if err := m.survey(ctx); err != nil {
		return err
	}
	switch {
	case m.dryRun:
		m.forEach(ctx, m.routes, m.checkTarget)
	case m.follow:
		m.followAll(ctx)
	default:
		m.moveBacklog(ctx)
	}
	return nil
}

// forEach calls fn for the routes that are not skipped, several at a time, until ctx is done.
func (m *migration) forEach(ctx context.Context, routes []*route, fn func(context.Context, *route)) {
	var wg sync.WaitGroup
	slots := make(chan struct{}, maxParallelQueues)
	for _, r := range routes {
		if r.skipReason == "" && ctx.Err() == nil {
			slots <- struct{}{}
			wg.Go(func() {
				fn(ctx, r)
				<-slots
			})
		}
	}
	wg.Wait()
}

// checkTarget logs in to the target of r. It asks natstomp whether it would accept a SEND, in a transaction that it
// aborts.
func (m *migration) checkTarget(ctx context.Context, r *route) {
	var c *connection
	if c, r.err = dial(ctx, m.targetOf(r.host), 0); r.err != nil {
		return
	}
	defer c.close()
	if c.product == natstomp && r.target != "" {
		c.send(frame.Begin, "transaction", "check")
		c.send(frame.Send, "transaction", "check", "destination", r.target)
		r.err = c.request(ctx, frame.Abort, "transaction", "check")
	}
}

// moveBacklog moves each queue until it is idle. ActiveMQ can hold back the messages of one queue while others use up
// its memory, so moveBacklog counts again and goes on until it makes no progress.
func (m *migration) moveBacklog(ctx context.Context) {
	for todo := m.routes; len(todo) > 0; {
		movedBefore := m.totalMoved()
		m.forEach(ctx, todo, m.forward)
		if todo = m.findUnfinished(ctx); len(todo) > 0 && m.sourceProduct == rabbitMQ {
			select {
			case <-time.After(statisticsDelay):
			case <-ctx.Done():
			}
			todo = m.findUnfinished(ctx)
		}
		if m.totalMoved() == movedBefore {
			return
		}
	}
}

// findUnfinished counts the messages again, and returns the routes that have more left than the rejected ones.
func (m *migration) findUnfinished(ctx context.Context) []*route {
	if err := m.survey(ctx); err != nil && ctx.Err() == nil {
		m.progress.noticef("%v", err)
	}
	return slices.DeleteFunc(slices.Clone(m.routes), func(r *route) bool {
		return r.err != nil || r.skipReason != "" || r.waiting <= r.rejected
	})
}

func (m *migration) totalMoved() (n int64) {
	for _, r := range m.routes {
		n += r.moved.Load()
	}
	return n
}

// followAll forwards all routes until ctx is done, including the queues that --all finds later.
func (m *migration) followAll(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for started := 0; ; {
		for _, r := range m.routes[started:] {
			if r.skipReason != "" {
				m.progress.noticef("%s: skipped: %s", r, r.skipReason)
			} else {
				wg.Go(func() { m.forward(ctx, r) })
			}
		}
		started = len(m.routes)
		select {
		case <-time.After(relistInterval):
		case <-ctx.Done():
			return
		}
		if m.listsQueues() {
			if err := m.survey(ctx); err != nil && ctx.Err() == nil {
				m.progress.noticef("%v", err)
			}
		}
	}
}
