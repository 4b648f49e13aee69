package router

import "strings"

// ActiveMQ's virtual topics: what is sent to /topic/VirtualTopic.<x> is in each queue /queue/Consumer.<name>.VirtualTopic.<x>.
const (
	virtualQueue = "Consumer."
	virtualTopic = "VirtualTopic."
)

// virtual reports whether the route is the queue of one consumer of a virtual topic. Where the operator has bound that queue it is
// one as others.
func (r Route) virtual() bool { return r.virtualTopic() != "" }

// virtualTopic is the channel of the topic behind such a queue, empty for any other route.
func (r Route) virtualTopic() string {
	if r.Pattern != Queues || r.Bound != nil {
		return ""
	}
	rest, ok := strings.CutPrefix(r.Channel, virtualQueue)
	if !ok {
		return ""
	}
	_, topic, _ := strings.Cut(rest, ".") // Behind the name of the consumer, which is one token.
	if !strings.HasPrefix(topic, virtualTopic) {
		return ""
	}
	return topic
}

// VirtualTopic returns the topic whose messages are in the queue of route: /topic/VirtualTopic.a for /queue/Consumer.b.VirtualTopic.a.
// It is false for any other route.
func (r *Router) VirtualTopic(route Route) (Route, bool) {
	channel := route.virtualTopic()
	if channel == "" {
		return Route{}, false
	}
	var topic Route
	err := r.place(&topic, Events, r.subjects[Events]+channel, false)
	return topic, err == nil
}
