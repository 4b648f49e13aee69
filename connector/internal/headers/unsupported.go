package headers

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// Scope is a command together with a kind of destination. Several scopes can apply to one frame.
type Scope uint8

// The scopes of SUBSCRIBE and SEND.
const (
	SubscribeAny           Scope = iota // any destination; these headers belong to other brokers
	SubscribeTopic                      // live messages of a topic
	SubscribeQueue                      // a queue, as consumer or browser
	SubscribeQueueConsumer              // a queue, as consumer
	SubscribeBrowser                    // a queue, with browser:true
	SubscribeBoundQueue                 // a queue of destinations.bindings
	SubscribeVirtualTopic               // the queue of an ActiveMQ virtual topic
	SubscribeStored                     // stored messages of a topic, durable or not
	SubscribeReplay                     // stored messages of a topic, not durable
	SubscribeBoundConsumer              // a stored topic that is bound to an existing consumer
	SubscribeResponder                  // /command and /query
	SubscribeReply                      // /reply, /temp-queue and /temp-topic
	SubscribeUser                       // /user
	SendTopic                           // a topic, a user or a reply destination
	SendStored                          // /topic-store
	SendQueue                           // a queue
	SendBoundQueue                      // a queue of destinations.bindings
	SendRequest                         // /command and /query
	numScopes
)

// unsupportedHeaders lists the headers that natstomp rejects because it does not provide the feature they request. The
// advice is appended to the text of the ERROR frame. See docs/headers.md.
var unsupportedHeaders = []struct {
	scope  Scope
	names  []string
	advice string
}{
	{
		SubscribeAny,
		[]string{"activemq.retroactive"},
		"use x-start, on a topic of destinations.stored_topics or /topic-store",
	},
	{SubscribeAny, []string{"activemq.maximumPendingMessageLimit"}, "see limits.pending_bytes and limits.slow_consumer"},
	{SubscribeAny, []string{"consumer-window-size"}, "use prefetch-count, which counts messages"},
	{
		SubscribeAny,
		[]string{"subscription-type", "destination-type"},
		"the first segment of the destination says it, /queue or /topic",
	},
	{SubscribeAny, []string{"durable-subscriber-name"}, "use durable-subscription-name"},
	{SubscribeAny, []string{"x-queue-name"}, "the destination names the queue"},
	{SubscribeAny, []string{"x-dead-letter-exchange", "x-dead-letter-routing-key"}, "see queues.max_deliveries"},
	{SubscribeAny, []string{"x-message-ttl"}, "use expiration on each SEND, or max_age in queues.settings"},
	{SubscribeAny, []string{"x-max-length", "x-max-length-bytes"}, "see max_bytes in queues.settings"},
	{SubscribeAny, []string{"x-overflow"}, "a full queue refuses SENDs"},
	{SubscribeAny, []string{"x-max-priority"}, "messages have no priorities"},
	{SubscribeAny, []string{"x-single-active-consumer"}, "see exclusive in queues.settings"},
	{SubscribeAny, []string{"x-stream-filter"}, "use a narrower destination"},

	{SubscribeTopic, []string{"browser"}, "only queues can be browsed"},
	{SubscribeTopic, []string{"activemq.maximumRedeliveries"}, "nothing is redelivered on a topic"},

	{SubscribeQueue, []string{"selector"}, "selectors are for topics, use one queue per kind of message"},
	{SubscribeQueue, []string{"activemq.maximumRedeliveries"}, "the server decides, see queues.max_deliveries"},
	{
		SubscribeQueue,
		[]string{"durable-subscription-name", "activemq.subscriptionName"},
		"a queue is durable by itself, durable subscriptions are on /topic",
	},
	{SubscribeQueue, []string{"x-group"}, "the consumers of a queue share it anyway"},
	{SubscribeQueue, []string{"no-local", "activemq.noLocal"}, "no-local is for topics"},

	{
		SubscribeQueueConsumer,
		[]string{"x-start", "x-stream-offset"},
		"a queue has no start, use /topic-store, or browser to look at the queue",
	},

	{SubscribeBrowser, []string{"auto-delete", "x-expires"}, "a browser is no consumer"},

	{
		SubscribeBoundQueue,
		[]string{"auto-delete", "x-expires"},
		"the destination is bound to a stream that is not deleted",
	},
	{
		SubscribeBoundQueue,
		[]string{"activemq.exclusive", "activemq.priority", "x-priority"},
		"the destination is bound to a consumer, which has its own policy",
	},

	{SubscribeVirtualTopic, []string{"browser"}, "the queue of a virtual topic cannot be browsed, use a queue"},
	{
		SubscribeVirtualTopic,
		[]string{"auto-delete", "x-expires"},
		"the queue of a virtual topic stays until an operator deletes it",
	},
	{
		SubscribeVirtualTopic,
		[]string{"activemq.exclusive", "activemq.priority", "x-priority"},
		"consumers share the queue of a virtual topic, use a queue",
	},

	{SubscribeStored, []string{"browser"}, "reading a stored topic takes nothing away, use x-start with first"},
	{
		SubscribeStored,
		[]string{"auto-delete"},
		"a subscription that is not durable ends with its connection, a durable one with UNSUBSCRIBE",
	},
	{SubscribeStored, []string{"activemq.maximumRedeliveries"}, "the server decides, see queues.max_deliveries"},
	{SubscribeStored, []string{"activemq.exclusive"}, "exclusive consumers are for queues"},
	{SubscribeStored, []string{"activemq.priority"}, "prioritised consumers are for queues"},
	{SubscribeStored, []string{"x-group"}, "the connections that attach to one durable subscription share its messages"},
	{
		SubscribeStored,
		[]string{"no-local", "activemq.noLocal"},
		"no-local is for subscriptions that are neither durable nor replayed",
	},

	{SubscribeReplay, []string{"x-ack-wait"}, "only a durable subscription waits for an ACK"},

	{
		SubscribeBoundConsumer,
		[]string{"selector"},
		"the destination is bound to a consumer, whose messages are for all who read from it",
	},
	{
		SubscribeBoundConsumer,
		[]string{"x-start", "x-stream-offset"},
		"the destination is bound to a consumer, which has its own start",
	},
	{
		SubscribeBoundConsumer,
		[]string{"durable", "durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName"},
		"the destination is bound to a consumer, which is durable by itself",
	},

	{SubscribeResponder, []string{"selector"}, "selectors are for topics, subscribe to a narrower destination"},
	{
		SubscribeResponder,
		[]string{
			"durable", "durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName",
			"x-start", "x-stream-offset",
		},
		"requests are not kept",
	},
	{SubscribeResponder, []string{"browser"}, "only queues can be browsed"},
	{SubscribeResponder, []string{"activemq.maximumRedeliveries"}, "requests are not redelivered"},
	{SubscribeResponder, []string{"x-group"}, "the responders of a destination share its requests anyway"},
	{SubscribeResponder, []string{"no-local", "activemq.noLocal"}, "no-local is for topics"},

	{SubscribeReply, []string{"selector"}, "selectors are for topics"},
	{SubscribeReply, durableNameHeaders, "a reply address ends with its connection"},
	{SubscribeReply, []string{"x-start", "x-stream-offset"}, "a reply address keeps nothing"},
	{SubscribeReply, []string{"browser"}, "only queues can be browsed"},
	{SubscribeReply, []string{"activemq.maximumRedeliveries"}, "nothing is redelivered on a reply address"},
	{SubscribeReply, []string{"x-group"}, "a reply address belongs to one subscription"},
	{SubscribeReply, []string{"no-local", "activemq.noLocal"}, "no-local is for topics"},

	{
		SubscribeUser,
		[]string{
			"durable", "durable-subscription-name", "activemq.subscriptionName", "activemq.subcriptionName",
			"x-start", "x-stream-offset",
		},
		"messages for a user are not kept, use /queue",
	},
	{SubscribeUser, []string{"browser"}, "only queues can be browsed"},
	{SubscribeUser, []string{"activemq.maximumRedeliveries"}, "nothing is redelivered to a user"},
	{SubscribeUser, []string{"x-group"}, "each connection of a user gets every message"},

	{SendTopic, []string{"x-dedup-id", "_AMQ_DUPL_ID"}, "a topic does not remember messages, use /queue"},
	{
		SendTopic,
		[]string{"x-delay", "AMQ_SCHEDULED_DELAY", "AMQ_SCHEDULED_TIME"},
		"messages of a topic are not delayed, use /queue",
	},
	{
		SendTopic,
		[]string{"AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT", "AMQ_SCHEDULED_CRON"},
		"a message is sent once, repeat the SEND",
	},

	{SendStored, []string{"x-dedup-id", "_AMQ_DUPL_ID"}, "a stored topic does not suppress duplicates, use /queue"},
	{SendStored, []string{"expires", "expiration"}, "messages of a stored topic are kept for store.max_age"},
	{
		SendStored,
		[]string{"x-delay", "AMQ_SCHEDULED_DELAY", "AMQ_SCHEDULED_TIME"},
		"messages of a stored topic are not delayed, use /queue",
	},
	{
		SendStored,
		[]string{"AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT", "AMQ_SCHEDULED_CRON"},
		"a message is stored once, repeat the SEND",
	},

	{SendQueue, []string{"AMQ_SCHEDULED_TIME"}, "use x-delay, which counts from the SEND"},
	{
		SendQueue,
		[]string{"AMQ_SCHEDULED_PERIOD", "AMQ_SCHEDULED_REPEAT", "AMQ_SCHEDULED_CRON"},
		"a message is delivered once, repeat the SEND",
	},
	{
		SendQueue,
		[]string{"JMSXGroupID", "_AMQ_GROUP_ID"},
		"use one queue for each group, or an exclusive queue (queues.settings)",
	},

	{
		SendBoundQueue,
		[]string{"x-delay", "AMQ_SCHEDULED_DELAY"},
		"the destination is bound to a stream (destinations.bindings), and natstomp delays messages of its own queues",
	},

	{SendRequest, []string{"x-dedup-id", "_AMQ_DUPL_ID"}, "a request is not remembered, use /queue"},
	{SendRequest, []string{"x-delay", "AMQ_SCHEDULED_DELAY"}, "a request is not kept, use /queue"},
}

// disabledValues maps a header to the value that turns its feature off. That value is accepted in every scope.
var disabledValues = map[string]string{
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
func CheckSupported(f *frame.Frame, scope Scope) error {
	for _, h := range f.Headers {
		switch string(h.Name) {
		case "destination", "content-length", "content-type", "receipt": // Nearly every SEND has these; skip the lookup.
			continue
		}
		if advice, ok := adviceByScope[scope][string(h.Name)]; ok && disabledValues[string(h.Name)] != string(h.Value) {
			return clienterr.Newf("header %s on %s is not supported; %s", h.Name, f.Command, advice)
		}
	}
	return nil
}
