package headers

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// HeaderScope identifies a situation in which some headers are unsupported. It is a command together with a kind of
// destination, such as "SEND to a queue". Several scopes can apply to one frame.
type HeaderScope uint8

// The scopes of SUBSCRIBE and SEND.
const (
	ScopeSubscribeAny           HeaderScope = iota // SUBSCRIBE to any destination
	ScopeSubscribeTopic                            // SUBSCRIBE to the live messages of a topic
	ScopeSubscribeQueue                            // SUBSCRIBE to a queue, as consumer or browser
	ScopeSubscribeQueueConsumer                    // SUBSCRIBE to a queue, as consumer
	ScopeSubscribeBrowser                          // SUBSCRIBE to a queue, with browser:true
	ScopeSubscribeBoundQueue                       // SUBSCRIBE to a queue listed in destinations.bindings
	ScopeSubscribeVirtualTopic                     // SUBSCRIBE to the queue of an ActiveMQ virtual topic
	ScopeSubscribeStored                           // SUBSCRIBE to the stored messages of a topic, durable or not
	ScopeSubscribeReplay                           // non-durable SUBSCRIBE to the stored messages of a topic
	ScopeSubscribeBoundConsumer                    // SUBSCRIBE to a stored topic bound to a JetStream consumer
	ScopeSubscribeResponder                        // SUBSCRIBE to /command or /query
	ScopeSubscribeReply                            // SUBSCRIBE to /reply, /temp-queue or /temp-topic
	ScopeSubscribeUser                             // SUBSCRIBE to /user
	ScopeSendTopic                                 // SEND to a topic, a user or a reply destination
	ScopeSendTopicStore                            // SEND to /topic-store
	ScopeSendQueue                                 // SEND to a queue
	ScopeSendBoundQueue                            // SEND to a queue listed in destinations.bindings
	ScopeSendRequest                               // SEND to /command or /query
	numScopes
)

// unsupportedHeaders lists the headers that natstomp rejects because it does not provide the feature they request. The
// advice is appended to the text of the ERROR frame. See docs/headers.md.
var unsupportedHeaders = []struct {
	scope  HeaderScope
	names  []string
	advice string
}{
	{
		ScopeSubscribeAny,
		[]string{"activemq.retroactive"},
		"use x-start, on a topic of destinations.stored_topics or /topic-store",
	},
	{ScopeSubscribeAny, []string{"activemq.maximumPendingMessageLimit"}, "see limits.pending_bytes and limits.slow_consumer"},
	{ScopeSubscribeAny, []string{"consumer-window-size"}, "use prefetch-count, which counts messages"},
	{
		ScopeSubscribeAny,
		[]string{"subscription-type", "destination-type"},
		"the first segment of the destination says it, /queue or /topic",
	},
	{ScopeSubscribeAny, []string{"durable-subscriber-name"}, "use durable-subscription-name"},
	{ScopeSubscribeAny, []string{"x-queue-name"}, "the destination names the queue"},
	{ScopeSubscribeAny, []string{"x-dead-letter-exchange", "x-dead-letter-routing-key"}, "see queues.max_deliveries"},
	{ScopeSubscribeAny, []string{"x-message-ttl"}, "use expiration on each SEND, or max_age in queues.settings"},
	{ScopeSubscribeAny, []string{"x-max-length", "x-max-length-bytes"}, "see max_bytes in queues.settings"},
	{ScopeSubscribeAny, []string{"x-overflow"}, "a full queue refuses SENDs"},
	{ScopeSubscribeAny, []string{"x-max-priority"}, "messages have no priorities"},
	{ScopeSubscribeAny, []string{"x-single-active-consumer"}, "see exclusive in queues.settings"},
	{ScopeSubscribeAny, []string{"x-stream-filter"}, "use a narrower destination"},

	{ScopeSubscribeTopic, []string{"browser"}, "only queues can be browsed"},
	{ScopeSubscribeTopic, []string{"activemq.maximumRedeliveries"}, "nothing is redelivered on a topic"},

	{ScopeSubscribeQueue, []string{"selector"}, "selectors are for topics, use one queue per kind of message"},
	{ScopeSubscribeQueue, []string{"activemq.maximumRedeliveries"}, "the server decides, see queues.max_deliveries"},
	{
		ScopeSubscribeQueue,
		[]string{"durable-subscription-name", "activemq.subscriptionName"},
		"a queue is durable by itself, durable subscriptions are on /topic",
	},
	{ScopeSubscribeQueue, []string{"x-group"}, "the consumers of a queue share it anyway"},
	{ScopeSubscribeQueue, []string{"no-local", "activemq.noLocal"}, "no-local is for topics"},

	{
		ScopeSubscribeQueueConsumer,
		[]string{"x-start", "x-stream-offset"},
		"a queue has no start, use /topic-store, or browser to look at the queue",
	},

	{ScopeSubscribeBrowser, []string{"auto-delete", "x-expires"}, "a browser is no consumer"},

	{
		ScopeSubscribeBoundQueue,
		[]string{"auto-delete", "x-expires"},
		"the destination is bound to a stream that is not deleted",
	},
	{
		ScopeSubscribeBoundQueue,
		[]string{"activemq.exclusive", "activemq.priority", "x-priority"},
		"the destination is bound to a consumer, which has its own policy",
	},

	{ScopeSubscribeVirtualTopic, []string{"browser"}, "the queue of a virtual topic cannot be browsed, use a queue"},
	{
		ScopeSubscribeVirtualTopic,
		[]string{"auto-delete", "x-expires"},
		"the queue of a virtual topic stays until an operator deletes it",
	},
	{
		ScopeSubscribeVirtualTopic,
		[]string{"activemq.exclusive", "activemq.priority", "x-priority"},
		"consumers share the queue of a virtual topic, use a queue",
	},

	{ScopeSubscribeStored, []string{"browser"}, "reading a stored topic takes nothing away, use x-start with first"},
	{
		ScopeSubscribeStored,
		[]string{"auto-delete"},
		"a subscription that is not durable ends with its connection, a durable one with UNSUBSCRIBE",
	},
	{ScopeSubscribeStored, []string{"activemq.maximumRedeliveries"}, "the server decides, see queues.max_deliveries"},
	{ScopeSubscribeStored, []string{"activemq.exclusive"}, "exclusive consumers are for queues"},
	{ScopeSubscribeStored, []string{"activemq.priority"}, "prioritised consumers are for queues"},
	{ScopeSubscribeStored, []string{"x-group"}, "the connections that attach to one durable subscription share its messages"},
	{
		ScopeSubscribeStored,
		[]string{"no-local", "activemq.noLocal"},
		"no-local is for subscriptions that are neither durable nor replayed",
	},

	{ScopeSubscribeReplay, []string{"x-ack-wait"}, "only a durable subscription waits for an ACK"},

	{
		ScopeSubscribeBoundConsumer,
		[]string{"selector"},
		"the destination is bound to a consumer, whose messages are for all who read from it",
	},
	{
		ScopeSubscribeBoundConsumer,
		[]string{"x-start", "x-stream-offset"},
		"the destination is bound to a consumer, which has its own start",
	},
	{
		ScopeSubscribeBoundConsumer,
		[]string{"durable", "durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName"},
		"the destination is bound to a consumer, which is durable by itself",
	},

	{ScopeSubscribeResponder, []string{"selector"}, "selectors are for topics, subscribe to a narrower destination"},
	{
		ScopeSubscribeResponder,
		[]string{
			"durable", "durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName",
			"x-start", "x-stream-offset",
		},
		"requests are not kept",
	},
	{ScopeSubscribeResponder, []string{"browser"}, "only queues can be browsed"},
	{ScopeSubscribeResponder, []string{"activemq.maximumRedeliveries"}, "requests are not redelivered"},
	{ScopeSubscribeResponder, []string{"x-group"}, "the responders of a destination share its requests anyway"},
	{ScopeSubscribeResponder, []string{"no-local", "activemq.noLocal"}, "no-local is for topics"},

	{ScopeSubscribeReply, []string{"selector"}, "selectors are for topics"},
	{ScopeSubscribeReply, durableNameHeaders, "a reply address ends with its connection"},
	{ScopeSubscribeReply, []string{"x-start", "x-stream-offset"}, "a reply address keeps nothing"},
	{ScopeSubscribeReply, []string{"browser"}, "only queues can be browsed"},
	{ScopeSubscribeReply, []string{"activemq.maximumRedeliveries"}, "nothing is redelivered on a reply address"},
	{ScopeSubscribeReply, []string{"x-group"}, "a reply address belongs to one subscription"},
	{ScopeSubscribeReply, []string{"no-local", "activemq.noLocal"}, "no-local is for topics"},

	{
		ScopeSubscribeUser,
		[]string{
			"durable", "durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName",
			"x-start", "x-stream-offset",
		},
		"messages for a user are not kept, use /queue",
	},
	{ScopeSubscribeUser, []string{"browser"}, "only queues can be browsed"},
	{ScopeSubscribeUser, []string{"activemq.maximumRedeliveries"}, "nothing is redelivered to a user"},
	{ScopeSubscribeUser, []string{"x-group"}, "each connection of a user gets every message"},

	{ScopeSendTopic, []string{"x-dedup-id", "_AMQ_DUPL_ID"}, "a topic does not remember messages, use /queue"},
	{
		ScopeSendTopic,
		[]string{"x-delay", "AMQ_SCHEDULED_DELAY", "AMQ_SCHEDULED_TIME"},
		"messages of a topic are not delayed, use /queue",
	},
	{
		ScopeSendTopic,
		[]string{"AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT", "AMQ_SCHEDULED_CRON"},
		"a message is sent once, repeat the SEND",
	},

	{ScopeSendTopicStore, []string{"x-dedup-id", "_AMQ_DUPL_ID"}, "a stored topic does not suppress duplicates, use /queue"},
	{ScopeSendTopicStore, []string{"expires", "expiration"}, "messages of a stored topic are kept for store.max_age"},
	{
		ScopeSendTopicStore,
		[]string{"x-delay", "AMQ_SCHEDULED_DELAY", "AMQ_SCHEDULED_TIME"},
		"messages of a stored topic are not delayed, use /queue",
	},
	{
		ScopeSendTopicStore,
		[]string{"AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT", "AMQ_SCHEDULED_CRON"},
		"a message is stored once, repeat the SEND",
	},

	{ScopeSendQueue, []string{"AMQ_SCHEDULED_TIME"}, "use x-delay, which counts from the SEND"},
	{
		ScopeSendQueue,
		[]string{"AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT", "AMQ_SCHEDULED_CRON"},
		"a message is delivered once, repeat the SEND",
	},
	{
		ScopeSendQueue,
		[]string{"JMSXGroupID", "_AMQ_GROUP_ID"},
		"use one queue for each group, or an exclusive queue (queues.settings)",
	},

	{
		ScopeSendBoundQueue,
		[]string{"x-delay", "AMQ_SCHEDULED_DELAY"},
		"the destination is bound to a stream (destinations.bindings), and natstomp delays messages of its own queues",
	},

	{ScopeSendRequest, []string{"x-dedup-id", "_AMQ_DUPL_ID"}, "a request is not remembered, use /queue"},
	{ScopeSendRequest, []string{"x-delay", "AMQ_SCHEDULED_DELAY"}, "a request is not kept, use /queue"},
}

// offValueByHeader maps an unsupported header to the value that turns its feature off, such as 0 for x-delay. A header
// with that value requests no feature, so it is always accepted.
var offValueByHeader = map[string]string{
	"expires":              "0",
	"expiration":           "0",
	"x-delay":              "0",
	"AMQ_SCHEDULED_DELAY":  "0",
	"AMQ_SCHEDULED_REPEAT": "0",
	"activemq.priority":    "0",
	"browser":              "false",
	"auto-delete":          "false",
	"durable":              "false",
	"activemq.exclusive":   "false",

	"activemq.noLocal":                    "false",
	"activemq.retroactive":                "false",
	"activemq.maximumPendingMessageLimit": "-1",
	"x-single-active-consumer":            "false",
}

// adviceByScope indexes unsupportedHeaders by scope and header name.
var adviceByScope = func() (index [numScopes]map[string]string) {
	for _, row := range unsupportedHeaders {
		if index[row.scope] == nil {
			index[row.scope] = make(map[string]string)
		}
		for _, name := range row.names {
			index[row.scope][name] = row.advice
		}
	}
	return index
}()

// CheckSupported returns an error for the first header of f that is not supported in the scope. A header whose value
// turns its feature off, such as x-delay:0, is accepted.
func CheckSupported(f *frame.Frame, scope HeaderScope) error {
	for _, h := range f.Headers {
		switch string(h.Name) {
		// Nearly every SEND has these headers and they are always supported, so skip the map lookup.
		case "destination", "content-length", "content-type", "receipt":
			continue
		}
		if advice, ok := adviceByScope[scope][string(h.Name)]; ok && offValueByHeader[string(h.Name)] != string(h.Value) {
			return clienterr.Newf("header %s on %s is not supported; %s", h.Name, f.Command, advice)
		}
	}
	return nil
}
