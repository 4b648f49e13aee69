package session

import (
	"errors"
	"slices"
	"sync"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router/compat"
)

// This file implements the auto-delete queue that RabbitMQ's subscribers of a topic share by giving it a name. It is a
// durable subscription that expires. A single node knows all its subscribers, and deletes it when the last one leaves.

// errStayLive means that a subscriber with ack:auto must join a group instead of a named queue.
var errStayLive = errors.New("the named queue cannot be stored")

// unstorableErrors are the reasons why a topic that allows live subscriptions gets no new durable one.
var unstorableErrors = []error{
	storedtopic.ErrDurableNotAllowed, storedtopic.ErrDurableLeadingWildcard, storedtopic.ErrStreamOverlap,
	storedtopic.ErrDurableLimit, storedtopic.ErrTooManyLongTopics, storedtopic.ErrForeignStore, share.ErrDurables,
	stream.ErrStreamNotBound, stream.ErrBindingNotFound, stream.ErrRetention, stream.ErrNoStorage, stream.ErrDenied,
}

// subscribeTopicsOrNamedQueue is like subscribeTopics. If f names a queue, it replaces subs[0] by a consumer of that
// queue. Only a subscriber with ack:auto, which has accepted losses, joins a group if there can be no such queue.
func (c *Conn) subscribeTopicsOrNamedQueue(f *frame.Frame, subs []*subscription) error {
	live := subs[0]
	id, err := headers.NamedQueueID(f, c.namingClient(), &live.route)
	switch {
	case err != nil:
		return err
	case id == nil, live.mode == ackAuto && (len(subs) > 1 || c.nats != nil): // NATS clients would have to ack.
		return c.subscribeTopics(f, subs)
	case len(subs) > 1:
		return refuseNamedQueue("the destination is a list")
	}
	live.releaseLimits()
	s := c.newSubscription(compat.SubscribeDurable, live.key, live.route, live.rawDestination)
	s.omittedPrefix = live.omittedPrefix
	s.consumer.durable = *id
	subs[0] = s
	if err := s.prepare(f, compat.SubscribeDurable); err != nil {
		return err
	}
	if err := c.subscribePull(f, s.consumer, s.consumer.openNamedQueue); !errors.Is(err, errStayLive) {
		return err
	}
	s.releaseLimits()
	subs[0] = live
	if err := live.prepare(f, compat.SubscribeTopic); err != nil {
		return err
	}
	return c.subscribeTopics(f, subs)
}

func refuseNamedQueue(cause string) error {
	return clienterr.Newf("%s; %s", cause, compat.UnstorableNamedQueue.PlainText())
}

// openNamedQueue is the pullOpener of a named queue.
func (s *consumerSubscription) openNamedQueue(pullReq queue.SubscribeRequest) (backend.Pull, error) {
	c := s.conn
	if !c.waitForEarlierFrames() {
		return nil, errAlreadyFailed
	}
	req := durableRequest(pullReq, s.durable)
	req.ID.Owner = c.identity.shareOwner
	req.ID.Expires = queue.AutoDeleteDelay
	req.ParentSubject = c.includeStoredParentTopic(s.stored)
	c.env.namedQueues.join(s.durable)
	pull, err := c.env.Backend.SubscribeDurable(req)
	if err == nil {
		return pull, nil
	}
	c.env.namedQueues.leave(s.durable, func() {})
	switch {
	case !slices.ContainsFunc(unstorableErrors, func(target error) bool { return errors.Is(err, target) }):
		return nil, err
	case s.mode == ackAuto:
		return nil, errStayLive
	}
	return nil, refuseNamedQueue(clienterr.From(err).Text)
}

// leaveNamedQueue is called after s has requeued its messages. It waits for NATS.
func (s *consumerSubscription) leaveNamedQueue() {
	c := s.conn
	c.env.namedQueues.leave(s.durable, func() {
		if !c.env.IsSingleNode || c.env.Stopping.Load() {
			return
		}
		c.env.Backend.FlushDeadLetters(c.identity.shareOwner)
		if err := c.env.Backend.DeleteDurable(s.route, s.durable); err != nil {
			c.log.Debug("failed to delete a named queue, it will expire", "err", err)
		}
	})
}

// namedQueueTable counts this node's subscribers of each named queue. The zero value is ready to use. It is safe for
// concurrent use.
type namedQueueTable struct {
	mu        sync.Mutex
	counts    map[storedtopic.DurableID]int           // guarded by mu
	deletions map[storedtopic.DurableID]chan struct{} // guarded by mu; a channel is closed when its deletion ends
}

// join counts a subscriber. It then waits while the queue is being deleted.
func (t *namedQueueTable) join(id storedtopic.DurableID) {
	t.mu.Lock()
	if t.counts == nil {
		t.counts = map[storedtopic.DurableID]int{}
		t.deletions = map[storedtopic.DurableID]chan struct{}{}
	}
	t.counts[id]++
	deletion := t.deletions[id]
	t.mu.Unlock()
	if deletion != nil {
		<-deletion
	}
}

// leave undoes join, and calls deleteQueue if no subscriber remains.
func (t *namedQueueTable) leave(id storedtopic.DurableID, deleteQueue func()) {
	t.mu.Lock()
	t.counts[id]--
	if t.counts[id] > 0 {
		t.mu.Unlock()
		return
	}
	deletion := make(chan struct{})
	delete(t.counts, id)
	t.deletions[id] = deletion
	t.mu.Unlock()
	deleteQueue()
	t.mu.Lock()
	delete(t.deletions, id)
	t.mu.Unlock()
	close(deletion)
}
