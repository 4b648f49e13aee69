package operator

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/router"
)

// topicCounts holds the message counters of this node's topics.
type topicCounts struct {
	arrived   map[string]uint64 // by subject
	delivered map[subscriptionKey]uint64
}

// subscriptionKey identifies a subscription. In STOMP 1.0, the id may be empty.
type subscriptionKey struct{ connectionID, id, destination string }

// perSecond returns the rate at which a counter has grown from earlier to current. A counter that has shrunk belongs to
// a new subscription, which started at zero.
func perSecond(earlier, current uint64, period time.Duration) float64 {
	if period <= 0 {
		return 0
	}
	if earlier > current {
		earlier = 0
	}
	return float64(current-earlier) / period.Seconds()
}

// localTopics returns the topics that clients of this node are subscribed to. The rates are 0 if there is no baseline.
func (o *Operator) localTopics() []adminapi.Topic {
	counts := topicCounts{arrived: o.bridge.Topics.ArrivalCounts(), delivered: map[subscriptionKey]uint64{}}
	current := &snapshot[topicCounts]{time.Now(), counts}
	baseline := cmp.Or(o.topicBaselines.oldest(current.at), current)
	period := current.at.Sub(baseline.at)
	topicsByChannel := make(map[string]*adminapi.Topic)
	for _, c := range o.cfg.Sessions.Connections() {
		for _, s := range c.Subscriptions {
			if s.Pattern != router.Events.String() && s.Pattern != router.Store.String() {
				continue
			}
			destination := s.Destination
			if c.Host != "" { // The client's spelling lacks the host.
				route := router.Route{Pattern: router.Events, Channel: s.Channel}
				if s.Pattern == router.Store.String() {
					route.Pattern = router.Store
				}
				destination = route.DottedDestination()
			}
			t := topicsByChannel[s.Pattern+" "+s.Channel]
			if t == nil {
				t = &adminapi.Topic{
					Destination: destination, Host: router.HostOf(s.Channel).Name(), Channel: s.Channel, IsStoredTopic: s.Pattern == router.Store.String(),
				}
				if arrived, isCounted := counts.arrived[s.Subject]; isCounted {
					t.InPerSecond = new(perSecond(baseline.counts.arrived[s.Subject], arrived, period))
				}
				topicsByChannel[s.Pattern+" "+s.Channel] = t
			}
			key := subscriptionKey{c.ID, s.ID, s.Destination}
			counts.delivered[key] = s.DeliveredCount
			t.Destination = min(t.Destination, destination)
			t.SubscriberCount++
			t.DroppedMessages += s.DroppedMessages
			t.OutPerSecond += perSecond(baseline.counts.delivered[key], s.DeliveredCount, period)
		}
	}
	o.topicBaselines.add(current)
	topics := make([]adminapi.Topic, 0, len(topicsByChannel))
	for _, t := range topicsByChannel {
		topics = append(topics, *t)
	}
	return topics
}

// Topics implements admin.Server. If the topics have not been listed recently, it asks the nodes twice, because the
// first request gives them the baseline for their rates.
func (o *Operator) Topics(ctx context.Context, q admin.TopicQuery) (adminapi.TopicPage, error) {
	for isRepeated := false; ; isRepeated = true {
		baseline := o.topicBaselines.oldest(time.Now())
		topicsPerNode, unresponsiveNodes, err := requestFromAllNodes[[]adminapi.Topic](ctx, o, topicsRequestName, nil)
		if err != nil {
			return adminapi.TopicPage{}, err
		}
		if isRepeated || baseline != nil && time.Since(baseline.at) >= minRatePeriod {
			p := permissionsOf(ctx)
			for i := range topicsPerNode {
				topicsPerNode[i] = slices.DeleteFunc(topicsPerNode[i], p.isHiddenTopic)
			}
			return q.Merge(topicsPerNode, unresponsiveNodes), nil
		}
		select {
		case <-time.After(minRatePeriod):
		case <-ctx.Done():
			return adminapi.TopicPage{}, ctx.Err()
		}
	}
}
