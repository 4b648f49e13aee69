package router

import (
	"slices"
	"strings"
)

// HiddenDeadLetters lists the topics whose messages a reader of a dead-letter queue must not receive. dlq.orders is
// shared by the queue, the topic and the stored topic named orders, and a reader may lack the permission for the
// topics. Each topic is a line, such as "/topic/orders.eu", so that values are comparable. The zero value hides
// nothing.
type HiddenDeadLetters string

// HideDeadLetters returns what to hide from a reader of r who may read the topics that canRead accepts. The sources of
// dlq.dlq.orders include those of dlq.orders.
func (r Route) HideDeadLetters(canRead func(topic Route) bool) (h HiddenDeadLetters) {
	if r.Pattern != Queues || r.Binding != nil { // No dead letter is moved to a bound queue.
		return ""
	}
	for channel := r.Channel; IsDeadLetterChannel(channel); {
		channel = DeadLetterSource(channel)
		for _, pattern := range [...]Pattern{Events, Store} {
			if topic := (Route{Pattern: pattern, Channel: channel}); !canRead(topic) {
				h += HiddenDeadLetters(topic.Prefix() + channel + "\n")
			}
		}
	}
	return h
}

// Topics returns the destinations of the hidden topics.
func (h HiddenDeadLetters) Topics() []string {
	return strings.FieldsFunc(string(h), func(r rune) bool { return r == '\n' })
}

// HidesPattern reports whether h hides any topic of the type p.
func (h HiddenDeadLetters) HidesPattern(p Pattern) bool {
	return slices.ContainsFunc(h.Topics(), func(topic string) bool { return ParseOrigin(topic).Pattern == p })
}

// Hides reports whether h hides a dead letter that first came from origin, a result of [Router.DeadLetterQueue]. It
// does not hide those of other topics, which a subscriber or an operator has chosen to move to the queue.
func (h HiddenDeadLetters) Hides(origin string) bool {
	source := ParseOrigin(origin)
	if source.Pattern != Events && source.Pattern != Store {
		return false
	}
	host, name := CutHost(source.Channel)
	return slices.Contains(h.Topics(), source.Prefix()+host.Channel(validQueueName(name)))
}

// HidesMoreThan reports whether h hides a topic that other does not hide.
func (h HiddenDeadLetters) HidesMoreThan(other HiddenDeadLetters) bool {
	return slices.ContainsFunc(h.Topics(), func(topic string) bool { return !slices.Contains(other.Topics(), topic) })
}
