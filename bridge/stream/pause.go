package stream

import (
	"strconv"
	"sync/atomic"
)

// This file pauses the subscriptions of a consumer on this node. It does not use JetStream's own pause, which would
// also stop moves and expiry, and would not stop a dispatcher from delivering its window.

// pauseMetadataKey is a key in the metadata of a consumer. Its value counts the pauses and resumes, so that a node can
// ignore an outdated copy. An odd count means that the consumer is paused.
const pauseMetadataKey = "natstomp_pauses"

// pauseState is the part of a Subscription that follows the pause of its Consumer.
type pauseState struct {
	isPausing   bool        // the pull loop is canceling its pull because of a pause
	isPaused    atomic.Bool // the subscription delivers no more messages
	hasOwnPause atomic.Bool // see Subscription.Pause
}

func pauseCount(metadata map[string]string) uint64 {
	count, _ := strconv.ParseUint(metadata[pauseMetadataKey], 10, 64) // A missing entry gives 0.
	return count
}

// IsPaused reports whether the metadata of a consumer says that it is paused.
func IsPaused(metadata map[string]string) bool { return pauseCount(metadata)%2 == 1 }

// TogglePause changes the result of IsPaused.
func TogglePause(metadata map[string]string) {
	metadata[pauseMetadataKey] = strconv.FormatUint(pauseCount(metadata)+1, 10)
}

// LoadPause applies the pause in the metadata of a consumer to its current subscriptions. It does not block.
func (c *Client) LoadPause(streamName, consumerName string, metadata map[string]string) {
	c.forEachSubscription(streamName, consumerName, func(s *Subscription) {
		if count := pauseCount(metadata); count > s.consumer.pauseCount.Load() {
			storeMax(&s.consumer.pauseCount, count)
			s.pullLoop.Wake()
		}
	})
}

// SetPaused pauses or resumes a consumer whose pause is not stored in its metadata. It does not block.
func (c *Consumer) SetPaused(isPaused bool) {
	count := uint64(0)
	if isPaused {
		count = 1
	}
	if c.pauseCount.Swap(count) != count {
		c.Source.client.forEachSubscription(c.Source.Name, c.Name, func(s *Subscription) { s.pullLoop.Wake() })
	}
}

func (c *Consumer) isPaused() bool { return c.pauseCount.Load()%2 == 1 }

// IsPausing reports whether a subscription on this node may still deliver a message of a paused consumer.
func (c *Client) IsPausing(streamName, consumerName string) (isPausing bool) {
	c.forEachSubscription(streamName, consumerName, func(s *Subscription) {
		select {
		case <-s.done:
		default:
			isPausing = isPausing || s.consumer.isPaused() && !s.isPaused.Load()
		}
	})
	return isPausing
}

func (c *Client) forEachSubscription(streamName, consumerName string, f func(*Subscription)) {
	if st, ok := c.streams.Load(streamName); ok {
		st.(*Stream).forEachSubscriber(func(sub subscriber) {
			if s, ok := sub.(*Subscription); ok && s.consumer.Name == consumerName {
				f(s)
			}
		})
	}
}

// Pause ends the deliveries to this subscription for good. Unlike Halt, it keeps the receiver's unacked messages from
// being redelivered. It does not block.
func (s *Subscription) Pause() {
	if !s.hasOwnPause.Swap(true) {
		s.pullLoop.Wake()
	}
}

// followPause pauses or resumes the subscription to match its consumer, and reports whether it is paused.
//
// The messages that are in flight from JetStream are delivered before the pause takes effect. If they were requeued,
// another node would flag them as redelivered.
func (s *Subscription) followPause() bool {
	isPaused := s.consumer.isPaused() || s.hasOwnPause.Load()
	if isPaused == s.isPaused.Load() {
		return isPaused
	}
	if isPaused && s.link == nil {
		if s.isAwaitingMessages() {
			s.isPausing = true
			s.restartPulls()
			s.isPausing = false
			s.requeueIfNoneInFlight()
		}
		s.turn.member.stepOut()
		s.turn.member.endLingering()
		s.releaseBacklogTurn()
	}
	s.isPaused.Store(isPaused)
	return isPaused
}

// reloadPauseAsync reads the pause from the consumer's metadata, because this node may have missed a notice.
func (s *Subscription) reloadPauseAsync() {
	if c := s.consumer; c.IsDispatchable && !c.Created.IsZero() {
		s.client.StartGoroutine(func() { s.checkConsumerExists(2) })
	}
}
