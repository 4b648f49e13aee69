package router

// HiddenDeadLetters says which messages of a dead-letter queue a reader must not receive. dlq.orders is shared by the
// queue, the topic and the stored topic named orders, and a reader may lack the permission for the topics. The zero
// value hides nothing.
type HiddenDeadLetters struct {
	// Channel is the channel of the topics. It is orders for dlq.dlq.orders too, to which dead letters can move on.
	Channel string `json:"channel"`
	// OfTopic and OfStore hide the dead letters of /topic and of /topic-store.
	OfTopic bool `json:"topic,omitempty"`
	OfStore bool `json:"store,omitempty"`
}

// HideDeadLetters returns what to hide from a reader of r who may read the topics that canRead accepts.
func (r Route) HideDeadLetters(canRead func(topic Route) bool) (h HiddenDeadLetters) {
	if !r.IsDeadLetterQueue() || r.Binding != nil { // No dead letter is moved to a bound queue.
		return h
	}
	for h.Channel = r.Channel; IsDeadLetterChannel(h.Channel); {
		h.Channel = DeadLetterSource(h.Channel)
		h.OfTopic = h.OfTopic || !canRead(Route{Pattern: Events, Channel: h.Channel})
		h.OfStore = h.OfStore || !canRead(Route{Pattern: Store, Channel: h.Channel})
	}
	return h
}

// IsEmpty reports whether h hides nothing.
func (h HiddenDeadLetters) IsEmpty() bool { return !h.OfTopic && !h.OfStore }

// HidesPattern reports whether h hides the dead letters of the destination of type p.
func (h HiddenDeadLetters) HidesPattern(p Pattern) bool {
	return p == Events && h.OfTopic || p == Store && h.OfStore
}

// Hides reports whether h hides a dead letter that first came from origin, a result of [Router.DeadLetterQueue]. It
// does not hide those of other topics, which a subscriber or an operator has chosen to move to the queue.
func (h HiddenDeadLetters) Hides(origin string) bool {
	source := ParseOrigin(origin)
	if !h.HidesPattern(source.Pattern) {
		return false
	}
	host, name := CutHost(source.Channel)
	channel := host.Channel(validQueueName(name))
	for IsDeadLetterChannel(channel) {
		channel = DeadLetterSource(channel)
	}
	return channel == h.Channel
}

// HidesMoreThan reports whether h hides a message that other does not hide. Both must be for the same queue.
func (h HiddenDeadLetters) HidesMoreThan(other HiddenDeadLetters) bool {
	return h.OfTopic && !other.OfTopic || h.OfStore && !other.OfStore
}
