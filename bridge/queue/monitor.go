package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// MonitorConfig holds the dependencies of a Monitor. Broker and Router are required.
type MonitorConfig struct {
	// Broker provides the connection to NATS.
	Broker *broker.Broker
	// Router maps subjects to channels.
	Router *router.Router
	// BoundQueueRoutes lists the queues that are bound to consumers of streams that the operator manages.
	BoundQueueRoutes []router.Route
	// HasSessionQueues is true if session queues are turned on.
	HasSessionQueues bool
	// SessionMaxBytes is their size limit, which is reported until their stream has been created.
	SessionMaxBytes uint64
}

// State is the state of a queue in JetStream.
type State struct {
	// Channel is the name of the queue, with dots as separators.
	Channel string
	// Stream stores the queue's messages, and Consumer is the durable consumer that delivers them.
	Stream, Consumer string
	// IsOperatorManaged is true if the stream and the consumer are managed outside natstomp and configured in
	// destinations.bindings.
	IsOperatorManaged bool
	// MessageCount is the number of messages in the queue, including unacked messages. Bytes is their size in the
	// store. Bytes is 0 for a bound queue, whose stream may be shared.
	MessageCount, Bytes uint64
	// OldestMessageAt is when the oldest message was stored. It is zero for an empty or bound queue.
	OldestMessageAt time.Time
	// CreatedAt is when the queue was created. HasMaxAge is true if all its messages expire after some time. Both are
	// zero for a bound queue. Only Manager.AddLimits sets HasMaxAge.
	CreatedAt time.Time
	HasMaxAge bool
	// MaxBytes is the size at which the queue is full, or 0 if it is unlimited.
	MaxBytes uint64
	// Limits holds the limits of the stream. Manager.AddLimits adds the others.
	Limits []Limit
	// Arguments are those with which a client created the queue. The operator's settings may override them.
	Arguments Arguments
	// BoundTotals is set only for a bound queue. It comes from the state of the consumer, so it includes native
	// clients. The nodes count the messages of other queues themselves.
	BoundTotals stream.Totals

	subject     string
	listedState *jetstream.StreamState
	cluster     *jetstream.ClusterInfo
}

// Listing is the state of all queues.
type Listing struct {
	// Queues holds the queues, sorted by channel. It includes no session queue.
	Queues []State
	// Sessions sums up the session queues. It is nil if they are turned off or their stream is offline.
	Sessions *SessionTotals
	// OfflineStreams holds the sorted names of the streams for which no NATS server responds. Their queues are omitted.
	OfflineStreams []string
}

// entries returns pointers to the queues and to the totals of the session queues.
func (l Listing) entries() []*State {
	entries := make([]*State, 0, len(l.Queues)+1)
	for i := range l.Queues {
		entries = append(entries, &l.Queues[i])
	}
	if l.Sessions != nil {
		entries = append(entries, &l.Sessions.State)
	}
	return entries
}

// Monitor reports on the queues in one NATS server or cluster. Its methods are safe for concurrent use.
type Monitor struct {
	cfg MonitorConfig
}

// maxConcurrentAPICalls limits the concurrent JetStream API requests that are made to list the queues. The server keeps
// the API requests of all clients in one backlog, and discards them all if the backlog grows too long.
const maxConcurrentAPICalls = 32

// NewMonitor returns a Monitor.
func NewMonitor(cfg MonitorConfig) *Monitor { return &Monitor{cfg: cfg} }

// List returns all queues.
func (m *Monitor) List(ctx context.Context) (Listing, error) {
	var (
		queues, boundQueues []State
		sessions            *SessionTotals
		offlineBound        []string
		boundErr            error
		wg                  sync.WaitGroup
	)
	// All requests may have to wait for offline streams, so they run at the same time.
	wg.Go(func() { boundQueues, offlineBound, boundErr = m.listBoundQueues(ctx) })
	if m.cfg.HasSessionQueues {
		wg.Go(func() { sessions = m.fetchSessionTotals(ctx) })
	}
	list, err := m.cfg.Broker.ListStreams(ctx, m.cfg.Router.SubjectWildcard(router.Queues))
	wg.Wait()
	if err = cmp.Or(err, boundErr); err != nil {
		return Listing{}, fmt.Errorf("listing queues: %w", err)
	}
	for _, info := range list.Streams {
		if q, ok := m.queueFromStream(info); ok {
			queues = append(queues, q)
		}
	}
	if err := m.countMessages(ctx, queues); err != nil {
		return Listing{}, err
	}
	queues = append(queues, boundQueues...)
	slices.SortFunc(queues, func(a, b State) int { return cmp.Compare(a.Channel, b.Channel) })
	offlineStreams := slices.Concat(list.Offline, offlineBound)
	if m.cfg.HasSessionQueues && sessions == nil {
		offlineStreams = append(offlineStreams, sessionqueue.StreamName)
	}
	slices.Sort(offlineStreams)
	return Listing{Queues: queues, Sessions: sessions, OfflineStreams: slices.Compact(offlineStreams)}, nil
}

// listBoundQueues returns the queues that are bound to existing consumers, and the streams of those that are offline.
func (m *Monitor) listBoundQueues(ctx context.Context) (queues []State, offlineStreams []string, err error) {
	var streamNames []string
	for _, route := range m.cfg.BoundQueueRoutes {
		streamNames = append(streamNames, route.Binding.Stream)
	}
	list := m.cfg.Broker.LookUpStreams(ctx, streamNames)
	for _, route := range m.cfg.BoundQueueRoutes {
		if slices.Contains(list.Offline, route.Binding.Stream) {
			continue
		}
		q, err := m.fetchBoundQueue(ctx, route)
		switch {
		case err == nil:
			if i := slices.IndexFunc(list.Streams, func(s *jetstream.StreamInfo) bool { return s.Config.Name == q.Stream }); i >= 0 {
				q.Limits = limitsOfStream(list.Streams[i])
			}
			queues = append(queues, q)
		case !errors.Is(err, jetstream.ErrStreamNotFound) && !errors.Is(err, jetstream.ErrConsumerNotFound):
			return nil, nil, fmt.Errorf("looking up the binding for %s: %w", route.Binding.Destination, err)
		}
	}
	return queues, list.Offline, nil
}

// queueFromStream returns the queue that a stream stores, without the figures that countMessages sets. It returns
// false if the stream is not a queue.
func (m *Monitor) queueFromStream(info *jetstream.StreamInfo) (State, bool) {
	for _, subject := range info.Config.Subjects {
		channel, ok := m.cfg.Router.Channel(router.Queues, subject)
		if !ok || StreamName(channel) != info.Config.Name {
			continue
		}
		return State{
			Channel: channel, Stream: info.Config.Name, Consumer: stream.DurableName, Arguments: ArgumentsOfStream(&info.Config),
			MaxBytes: uint64(max(info.Config.MaxBytes, 0)), Limits: limitsOfStream(info), CreatedAt: info.Created,
			subject: subject, listedState: &info.State, cluster: info.Cluster,
		}, true
	}
	return State{}, false
}

// fetchBoundQueue returns the state of a queue that is bound to an existing consumer.
func (m *Monitor) fetchBoundQueue(ctx context.Context, route router.Route) (State, error) {
	binding := route.Binding
	c, err := m.cfg.Broker.JS.Consumer(ctx, binding.Stream, binding.Consumer)
	if err != nil {
		return State{}, err
	}
	info := c.CachedInfo()
	q := State{Channel: route.Channel, Stream: binding.Stream, Consumer: binding.Consumer, IsOperatorManaged: true}
	q.MessageCount = info.NumPending + uint64(max(info.NumAckPending, 0))
	q.BoundTotals = stream.Totals{Stored: info.AckFloor.Consumer + q.MessageCount, Removed: info.AckFloor.Consumer}
	return q, nil
}

// CheckExists returns ErrNotFound if the route's queue does not exist. The queue must not be a bound queue or a
// session queue.
func (m *Monitor) CheckExists(ctx context.Context, route router.Route) error {
	_, err := m.cfg.Broker.JS.Stream(ctx, StreamName(route.Channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return ErrNotFound
	}
	return err
}
