package sessionqueue

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// sharedRoomDivisor limits a node to this fraction of the room that it has seen in a queue, if other nodes can send to
// the queue too. The node then asks NATS again.
const sharedRoomDivisor = 8

// lengthLedger enforces Config.MaxLength for the queues that reject overflow. JetStream's own limit could reject the
// messages of a transaction that is already committed.
type lengthLedger struct {
	mu     sync.Mutex
	rooms  map[string]*room // by subject: the queues that this node has sent to since the last listing
	listed *listing         // the last listing, or nil
}

// room is this node's knowledge of the room in one queue. The numbers are guarded by lengthLedger.mu.
type room struct {
	turn *semaphore.Weighted // held by the call of Reserve that uses the room
	// free is the number of messages that the node may admit without asking NATS.
	free int
	// inFlight is the number of admitted messages that may not be stored yet. If drained is not nil, it is closed when
	// that number reaches 0.
	inFlight int
	drained  chan struct{}
	// userCount is the number of reservations that are being made or held, and lastUsedAt is when the last one ended.
	userCount  int
	lastUsedAt time.Time
}

// Reserve reserves room for count messages in the queue with the given subject, or returns ErrFull. It may wait for
// NATS, and for the release of other reservations in the queue. Callers that reserve in several queues must therefore
// use the same order. Call release once, after the messages are stored or have failed. release does not block.
func (n *Node) Reserve(subject string, count int) (release func(), err error) {
	if n.cfg.DropsOldest {
		return func() {}, nil
	}
	l := &n.lengths
	l.mu.Lock()
	r := l.rooms[subject]
	if r == nil {
		r = &room{turn: semaphore.NewWeighted(1)}
		if l.rooms[subject] = r; l.listed != nil {
			r.free = n.ownRoom(l.listed.State.Subjects[subject])
		}
	}
	r.userCount++
	l.mu.Unlock()
	if err := n.takeRoom(r, subject, count); err != nil {
		l.release(r, 0)
		return nil, err
	}
	return func() { l.release(r, count) }, nil
}

// ownRoom returns how many messages this node may add to a queue of the given length.
func (n *Node) ownRoom(length int) int {
	if n.cfg.Broker.IsShared() {
		return (n.cfg.MaxLength - length) / sharedRoomDivisor
	}
	return n.cfg.MaxLength - length
}

// takeRoom counts messages as in flight if the queue has room for them.
func (n *Node) takeRoom(r *room, subject string, count int) error {
	if !r.turn.TryAcquire(1) {
		ctx, cancel := n.cfg.Streams.WithTimeout(n.cfg.Streams.PublishTimeout())
		defer cancel()
		if r.turn.Acquire(ctx, 1) != nil {
			return stream.ErrTimeout
		}
	}
	defer r.turn.Release(1)
	l := &n.lengths
	l.mu.Lock()
	defer l.mu.Unlock()
	if r.free < count {
		inFlight, drained := r.inFlight, make(chan struct{})
		r.drained = drained
		l.mu.Unlock()
		length, err := n.measure(subject, count, inFlight, drained)
		l.mu.Lock()
		if err != nil {
			return err
		}
		if length+count > n.cfg.MaxLength {
			return ErrFull
		}
		r.free = max(n.ownRoom(length), count)
	}
	r.free, r.inFlight = r.free-count, r.inFlight+count
	return nil
}

// measure returns the length of a queue, including the messages in flight. Those may be counted twice, unless that
// would leave no room for count more messages.
func (n *Node) measure(subject string, count, inFlight int, drained <-chan struct{}) (length int, err error) {
	err = n.cfg.Streams.Retry(func(ctx context.Context) (err error) {
		length, err = n.length(ctx, router.Route{Subject: subject})
		return err
	})
	if err != nil || inFlight == 0 || length+inFlight+count <= n.cfg.MaxLength {
		return length + inFlight, err
	}
	select {
	case <-drained:
		return n.measure(subject, count, 0, nil)
	case <-time.After(n.cfg.Streams.PublishTimeout()):
		return 0, stream.ErrTimeout
	}
}

func (l *lengthLedger) release(r *room, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.inFlight, r.userCount, r.lastUsedAt = r.inFlight-count, r.userCount-1, time.Now()
	if r.inFlight == 0 && r.drained != nil {
		close(r.drained)
		r.drained = nil
	}
}

// updateRooms applies a listing that was requested at listedAt. It also shows the messages of other nodes and of native
// publishers.
func (n *Node) updateRooms(list *listing, listedAt time.Time) {
	l := &n.lengths
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listed = list
	for subject, r := range l.rooms {
		r.free = min(r.free, n.ownRoom(list.State.Subjects[subject]))
		if r.userCount == 0 && r.lastUsedAt.Before(listedAt) {
			delete(l.rooms, subject)
		}
	}
}
