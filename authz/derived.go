package authz

import "strings"

// These prefixes mark the channels whose messages belong to other destinations. Package router defines the same names.
const (
	deadLetterPrefix   = "dlq."
	virtualQueuePrefix = "Consumer."
	virtualTopicPrefix = "VirtualTopic."
	exchangePrefix     = "stomp.exchange."
)

// sourceRequests returns a request with r's action for each destination that feeds the queue named in r. The result is
// empty unless r is about a dead-letter queue or the consumer queue of a virtual topic.
func (r accessRequest) sourceRequests() (requests []accessRequest) {
	if r.resource != "queues" {
		return nil
	}
	host, channel := cutHost(r.channel)
	add := func(resource, name string) {
		requests = append(requests, accessRequest{r.subjects, resource, host + name, r.action})
	}
	isDeadLetterQueue := strings.HasPrefix(channel, deadLetterPrefix)
	for strings.HasPrefix(channel, deadLetterPrefix) { // A dead-letter queue with a target has a dead-letter queue too.
		channel = channel[len(deadLetterPrefix):]
		// A queue shares its dead-letter queue with the durable subscriptions to the topics of the same name.
		for _, resource := range []string{"queues", "events", "events_store"} {
			add(resource, channel)
		}
	}
	if consumerAndTopic, ok := strings.CutPrefix(channel, virtualQueuePrefix); ok {
		if consumer, topic, ok := strings.Cut(consumerAndTopic, "."+virtualTopicPrefix); ok {
			topic = virtualTopicPrefix + topic
			add("events", topic)
			// No pattern matches consumer names of every length, so a rule for Consumer.*.<topic> must cover them all.
			if firstToken, _, hasDots := strings.Cut(consumer, "."); hasDots {
				queue := virtualQueuePrefix + firstToken + "." + topic
				add("queues", queue)
				if isDeadLetterQueue {
					add("queues", deadLetterPrefix+queue)
				}
			}
		}
	}
	return requests
}

// isReservedToken reports whether the token at the given byte offset of channel is a reserved first token. In a
// dead-letter queue, the first token of the source's name counts too. An identity with that name must not own such
// channels.
func isReservedToken(channel string, offset int) bool {
	if offset != 0 && channel[:offset] != deadLetterPrefix {
		return false
	}
	token, _, _ := strings.Cut(channel[offset:], ".")
	return token == deadLetterPrefix[:len(deadLetterPrefix)-1] || token == virtualQueuePrefix[:len(virtualQueuePrefix)-1] ||
		strings.HasPrefix(channel[offset:], exchangePrefix)
}
