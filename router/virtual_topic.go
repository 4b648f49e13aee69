package router

import "strings"

// As with ActiveMQ's virtual topics, a message sent to /topic/VirtualTopic.<x> is copied to every queue named
// /queue/Consumer.<name>.VirtualTopic.<x>. The name may contain dots. It ends at the first ".VirtualTopic.".
const (
	virtualQueuePrefix = "Consumer."
	virtualTopicPrefix = "VirtualTopic."
)

// isVirtualQueue reports whether the route is a consumer queue of a virtual topic. A queue that has a binding is always
// an ordinary queue.
func (r Route) isVirtualQueue() bool { return r.VirtualTopicChannel() != "" }

// MayMatchVirtualQueue reports whether a queue's route, which may have wildcards, can name a consumer queue of a
// virtual topic.
func (r Route) MayMatchVirtualQueue() bool {
	return Overlap(LocalName(r.Channel), virtualQueuePrefix+">")
}

// IsQueueWildcard reports whether the route stands for all queues that it matches. It is false for the consumer queue
// of a virtual topic, where a wildcard names a single queue that receives the messages of several topics.
func (r Route) IsQueueWildcard() bool {
	return r.Pattern == Queues && r.Wildcard && !r.isVirtualQueue()
}

// VirtualTopicChannel returns the channel of the virtual topic that feeds this queue, or "" if the route is not a
// consumer queue of a virtual topic.
func (r Route) VirtualTopicChannel() string {
	if r.Pattern != Queues || r.Binding != nil {
		return ""
	}
	host, name := CutHost(r.Channel)
	rest, ok := strings.CutPrefix(name, virtualQueuePrefix)
	if !ok {
		return ""
	}
	nameLength := strings.Index(rest, "."+virtualTopicPrefix)
	if nameLength < 0 {
		return ""
	}
	return host.Channel(rest[nameLength+1:])
}

// VirtualTopicOfSubject returns the name of the virtual topic that has the given subject, without its host, or "" if
// there is none.
func VirtualTopicOfSubject(subject string) string {
	_, name, isVirtual := strings.Cut(LocalName(subject), virtualTopicPrefix)
	if !isVirtual {
		return ""
	}
	return toChannel(virtualTopicPrefix + name)
}

// VirtualTopic returns the virtual topic that feeds the queue of route, for example /topic/VirtualTopic.a for
// /queue/Consumer.b.VirtualTopic.a. It returns false for any other route.
func (r *Router) VirtualTopic(route Route) (Route, bool) {
	channel := route.VirtualTopicChannel()
	if channel == "" {
		return Route{}, false
	}
	var topic Route
	err := r.fillRoute(&topic, Events, r.subjectPrefixes[Events]+channel, route.Wildcard)
	return topic, err == nil
}

// VirtualQueueChannel returns the channel of a virtual topic's consumer queue, given its destination or its channel. It
// returns false if name stands for anything else.
func (r *Router) VirtualQueueChannel(name string) (string, bool) {
	if !strings.HasPrefix(name, "/") {
		name = patternNames[Queues].prefix + name
	}
	var route Route
	err := r.parse(&route, name, Subscribe, len(patternNames[Queues].prefix)+maxDestinationLength)
	return route.Channel, err == nil && route.isVirtualQueue()
}
