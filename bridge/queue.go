package bridge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/browse"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxWaiting is how many pulls may wait at one queue: more than any node has subscriptions on it.
	maxWaiting = 65_536
	// DeadLetterRoot begins the channels of dead-letter queues.
	DeadLetterRoot = "dlq."
)

// ErrQueueLimit says that creating one more queue by use would pass the limit.
var ErrQueueLimit = errors.New("too many queues")

// ErrQueueName says that the stream of a queue cannot be made since another queue's, or somebody's, has its name.
var ErrQueueName = errors.New("stream name is taken")

// queues are the queues that this node knows.
type queues struct {
	b        *Bridge
	presence *presence
	ensured  lazy[struct{}] // by stream; the making of a queue, while it lasts
	halted   sync.WaitGroup
	life     context.Context // ends when no queue is to be deleted any more
	endLife  context.CancelFunc
	deleting atomic.Int64 // queues that this node is deleting
	// When no queue could make room, and no dead-letter queue, in ns since the epoch.
	crowded, crowdedDead atomic.Int64

	mu    sync.Mutex
	known map[string]*queue // guarded by mu; by channel
}

// queue is one channel's stream with its durable.
type queue struct {
	*stream.Stream
	channel  string
	subject  string
	durable  *stream.Consumer
	settings QueueSettings
	ready    atomic.Bool  // stream and durable were there when they were last looked at
	asked    atomic.Int64 // the expires that the queue was made with, in ms; 0: none

	mu      sync.Mutex
	unused  time.Time // guarded by mu; since when nobody uses it, as far as this node knows
	touched time.Time // guarded by mu; when it was last used, perhaps before this node knew it
	others  bool      // guarded by mu; other nodes or programs used it at the last look
}

func newQueues(b *Bridge) *queues {
	life, endLife := context.WithCancel(b.Streams.Lifetime())
	return &queues{b: b, presence: newPresence(b), life: life, endLife: endLife, known: make(map[string]*queue)}
}

func (qs *queues) newQueue(channel, subject string) *queue {
	st := stream.NewStream(qs.b.Streams, QueueStream(channel))
	q := &queue{
		Stream:  st,
		channel: channel,
		subject: subject,
		durable: st.Consumer(stream.DurableName, jetstream.ConsumerConfig{AckWait: stream.AckWait}, stream.ErrNoStream),
	}
	st.Ensure = func(ctx context.Context) error { return qs.create(ctx, q) }
	st.Expires, st.OneSubject = q.expiry, true
	if settings := qs.b.cfg.Queues.Settings; settings != nil {
		q.settings = settings(channel)
	}
	q.durable.WithStream, q.durable.Policy = true, q.settings.Policy
	q.touch()
	return q
}

// touch notes that the queue was used until now.
func (q *queue) touch() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unused = time.Now()
	q.touched = q.unused
}

// EnsureQueue makes the queue of a route exist, with its durable. It blocks while this takes. limited: the limit on queues applies.
func (b *Bridge) EnsureQueue(route router.Route, limited bool) error {
	_, err := b.queues.get(route, limited)
	return err
}

// get returns the queue of a route, made if need be. It blocks while that takes. limited: the limit on queues applies.
func (qs *queues) get(route router.Route, limited bool) (*queue, error) {
	q, err := qs.lookup(route, limited)
	if err != nil {
		return nil, err
	}
	return q, qs.make(q)
}

// lookup finds the queue of a route. Where the limit is reached another one makes room, if one can.
func (qs *queues) lookup(route router.Route, limited bool) (*queue, error) {
	for {
		qs.mu.Lock()
		q := qs.known[route.Channel]
		full := limited && q == nil && qs.isFull(route.Channel)
		if q == nil && !full {
			q = qs.newQueue(route.Channel, route.Subject)
			qs.known[route.Channel] = q
		}
		qs.mu.Unlock()
		if !full {
			return q, nil
		}
		if !qs.makeRoom(route.Channel) {
			return nil, fmt.Errorf("%w: %d", ErrQueueLimit, qs.b.cfg.Queues.Limit)
		}
	}
}

// isFull says whether the queue of one more channel would pass the limit. qs.mu is held.
func (qs *queues) isFull(channel string) bool {
	limit := qs.b.cfg.Queues.Limit
	if limit == 0 || len(qs.known) < limit {
		return false
	}
	n := 0
	for _, q := range qs.known {
		if q.countsWith(channel) {
			n++
		}
	}
	return n >= limit
}

// countsWith says whether the queue counts for the limit of that of a channel. Dead-letter queues have the limit for themselves: they do not go,
// and must neither keep others from being made nor lack room for them.
func (q *queue) countsWith(channel string) bool {
	return !q.settings.Keep && isDeadLetters(q.channel) == isDeadLetters(channel)
}

func isDeadLetters(channel string) bool { return strings.HasPrefix(channel, DeadLetterRoot) }

// make sees to it that the stream and the durable of a queue are there. The first caller makes them, the others wait.
func (qs *queues) make(q *queue) error {
	if q.ready.Load() {
		return nil
	}
	_, err := qs.ensured.get(q.Name, func() (struct{}, error) { return struct{}{}, qs.b.Streams.Retry(q.Ensure) })
	qs.ensured.drop(q.Name)
	if err != nil && !q.IsKnown() && q.Window.Retire() {
		qs.drop(q) // It never was, and does not count for the limit.
	}
	return err
}

// drop forgets a queue that is not there any more and that nobody on this node uses. Who still has it asks for it anew.
func (qs *queues) drop(q *queue) {
	qs.mu.Lock()
	if qs.known[q.channel] == q {
		delete(qs.known, q.channel)
	}
	qs.mu.Unlock()
	q.SetDeleted()
}

func (qs *queues) list() []*queue {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return slices.Collect(maps.Values(qs.known))
}

// join returns the queue of a route, made if need be, with one subscription more. expires, if not 0, is after what time
// without use the queue is to be deleted if it is made now: one that is there may have what others sent to keep.
func (qs *queues) join(route router.Route, expires time.Duration) (*queue, error) {
	for {
		q, err := qs.lookup(route, true)
		if err != nil {
			return nil, err
		}
		if !q.ready.Load() && expires > 0 {
			q.asked.CompareAndSwap(0, max(expires.Milliseconds(), 1))
		}
		if err := qs.make(q); err != nil {
			return nil, err
		}
		if !q.Window.Join() {
			continue // Deleted meanwhile.
		}
		if err = qs.enrol(q); err == nil {
			err = qs.autoDelete(q)
		}
		if err != nil {
			qs.part(q)
			return nil, err
		}
		return q, nil
	}
}

// enrol tells the other nodes that this one uses a queue, and then looks whether one of them has begun to delete it.
func (qs *queues) enrol(q *queue) error {
	first, err := qs.presence.update(q)
	if err != nil || !first {
		return err
	}
	if err := qs.b.cfg.Broker.Control.FlushTimeout(stream.APITimeout); err != nil {
		return err
	}
	return qs.b.Streams.Retry(q.Ensure)
}

// autoDelete has a queue that was there expire from now on, if the operator wants that of it once it has had a consumer.
func (qs *queues) autoDelete(q *queue) error {
	after := q.settings.AutoDelete.Milliseconds()
	if asked := q.asked.Load(); after == 0 || asked > 0 && asked <= after {
		return nil
	}
	return qs.b.Streams.Retry(func(ctx context.Context) error {
		info, err := qs.b.Streams.Info(ctx, q.Name)
		if err != nil || info.Config.Metadata[channelKey] != q.channel { // One that somebody has made on NATS is never deleted.
			return err
		}
		info.Config.Metadata[expiresKey] = strconv.FormatInt(after, 10)
		if _, err = qs.b.cfg.Broker.JS.UpdateStream(ctx, info.Config); err == nil {
			q.asked.Store(after)
		}
		return err
	})
}

// part ends one subscription of a queue.
func (qs *queues) part(q *queue) {
	q.touch()
	if q.Window.Part(); !q.Window.IsUnused() {
		return
	}
	_, err := qs.presence.update(q)
	if err == nil && q.expiry() > 0 {
		err = qs.presence.publish(noticeUsed, q.channel)
	}
	if err != nil {
		qs.b.log.Debug("the end of a queue's use was not told", "stream", q.Name, "err", err)
	}
}

// QueueOptions is what a subscription asks of its queue.
type QueueOptions struct {
	// Expires is after what time without use the queue is deleted, with what is in it, if this subscription makes it; 0: nothing is
	// asked for. One that exists stays as it is.
	Expires time.Duration
	// Priority is served first where it is higher, from 0 to 9, if the queue is prioritised.
	Priority int
}

// SubscribeQueue starts to pull messages of the route's queue, which is made if need be; it blocks while that takes.
// room is the most messages ever outstanding. The caller ends the subscription with Stop.
func (b *Bridge) SubscribeQueue(route router.Route, view message.View, room int, hold stream.Hold, o QueueOptions, r stream.Receiver) (*stream.Subscription, error) {
	options := stream.SubscribeOptions{View: view.Of(route), Room: room, Hold: hold, Priority: o.Priority}
	if route.Bound != nil {
		d, _, err := b.bindings.durable(route.Bound)
		if err != nil {
			return nil, err
		}
		return d.Subscribe(options, r)
	}
	q, err := b.queues.join(route, o.Expires)
	if err != nil {
		return nil, err
	}
	options.Stopped = func() { b.queues.part(q) }
	s, err := q.durable.Subscribe(options, r)
	if err != nil {
		b.queues.part(q)
	}
	return s, err
}

// BrowseQueue begins to show what the route's queue holds now, from a place in its stream on, and at most limit messages; 0: all. A
// queue that does not exist is shown as empty and not made. The caller ends it with Stop.
func (b *Bridge) BrowseQueue(route router.Route, first uint64, limit int, view message.View, r browse.Receiver) (*browse.Reader, error) {
	cfg := browse.Config{
		Client: b.Streams, Broker: b.cfg.Broker, Stream: QueueStream(route.Channel), Filters: []string{route.Subject}, First: first, Limit: limit,
		View: view.Of(route), Receiver: r,
	}
	if route.Bound == nil {
		return browse.Start(cfg)
	}
	d, info, err := b.bindings.durable(route.Bound)
	if err != nil {
		return nil, err
	}
	cfg.Stream, cfg.First, cfg.Filters = d.Source.Name, max(first, info.AckFloor.Stream+1), filtersOf(info.Config)
	if cfg.Filters[0] == "" {
		cfg.Filters = []string{">"}
	}
	return browse.Start(cfg)
}
