package router

import "strings"

// DeadLetterPrefix is the prefix of the channels of dead-letter queues. It does not count towards the limits on the
// length of a name and the number of its tokens, so every destination can have a dead-letter queue.
const DeadLetterPrefix = deadLetterToken + "."

const deadLetterToken = "dlq"

// IsDeadLetterChannel reports whether channel names a destination's own dead-letter queue, such as dlq.orders. It is
// false for a queue with another name that is only configured to receive dead letters.
func IsDeadLetterChannel(channel string) bool {
	return strings.HasPrefix(LocalName(channel), DeadLetterPrefix)
}

// DeadLetterChannel returns the channel of a destination's own dead-letter queue: dlq.orders for orders, and
// @shop.dlq.orders for @shop.orders.
func DeadLetterChannel(source string) string {
	host, name := CutHost(source)
	return host.Channel(DeadLetterPrefix + name)
}

// DeadLetterSource is the inverse of DeadLetterChannel.
func DeadLetterSource(channel string) string {
	host, name := CutHost(channel)
	return host.Channel(strings.TrimPrefix(name, DeadLetterPrefix))
}

// IsDeadLetterQueue reports whether r is a queue whose channel satisfies IsDeadLetterChannel.
func (r Route) IsDeadLetterQueue() bool { return isDeadLetterQueue(r.Pattern, r.Channel) }

func isDeadLetterQueue(p Pattern, channel string) bool {
	return p == Queues && IsDeadLetterChannel(channel)
}

// CanDeadLetter reports whether DeadLetterChannel(source) is a valid queue name. It is not if source has a wildcard, or
// is a dead-letter queue whose name has no room for a second prefix.
func (r *Router) CanDeadLetter(source string) bool {
	_, err := r.ParseQueueName(DeadLetterChannel(source))
	return err == nil
}

// CountedLength returns the number of bytes of destination that count towards a length limit. For a dead-letter queue,
// only the name after "/queue/dlq/" counts. For any other destination, all bytes count.
func CountedLength(destination string) int {
	firstSegment, path, _ := strings.Cut(strings.TrimPrefix(destination, "/"), "/")
	firstToken, sourcePath, _ := cutToken(path)
	if patternForPrefix(firstSegment) == Queues && firstToken == deadLetterToken {
		return len(sourcePath)
	}
	return len(destination)
}

// invalidCharacterReplacer replaces the characters that a NATS subject can contain, but a queue name cannot.
var invalidCharacterReplacer = strings.NewReplacer("*", "_", ">", "_")

// DeadLetterQueue returns the dead-letter queue for a message that a subscription to source received on a NATS subject.
// origin is the message's destination, with slashes as separators. ok is false if the subscription cannot have
// delivered a message on that subject.
//
// A wildcard subscription can receive messages from NATS clients on subjects that are not valid queue names. Such a
// name is shortened to the limits, and its invalid characters are replaced with "_".
func (r *Router) DeadLetterQueue(source Route, subject string) (queue Route, origin string, ok bool) {
	channel := source.Channel
	if source.Wildcard {
		if channel, ok = r.deliveryChannel(source, subject); !ok {
			return Route{}, "", false
		}
	}
	host, name := CutHost(channel)
	queue, err := r.ParseQueueName(host.Channel(DeadLetterPrefix + validQueueName(name)))
	return queue, source.Prefix() + strings.ReplaceAll(channel, ".", "/"), err == nil
}

// validQueueName shortens name to the limits of a queue's name, and replaces its invalid characters.
func validQueueName(name string) string {
	name = strings.TrimRight(strings.ToValidUTF8(name[:min(len(name), maxDestinationLength)], ""), ". ")
	tokens := strings.Split(invalidCharacterReplacer.Replace(name), ".")
	tokens = tokens[:min(len(tokens), maxChannelTokens)]
	for i, token := range tokens {
		if natsWildcard(token) != "" {
			tokens[i] = "_"
		}
	}
	return strings.Join(tokens, ".")
}

// ParseOrigin returns the pattern and the channel of an origin that DeadLetterQueue has returned. The other fields of
// the route are not set. The pattern is 0 if origin has no known prefix.
func ParseOrigin(origin string) Route {
	prefix, path, _ := strings.Cut(strings.TrimPrefix(origin, "/"), "/")
	return Route{Pattern: patternForPrefix(prefix), Channel: strings.ReplaceAll(path, "/", ".")}
}
