package compat

import (
	"slices"
	"strings"
)

// Brokers is a set of brokers. The empty set marks a name that only natstomp has.
type Brokers uint8

// The brokers whose names the table lists.
const (
	ActiveMQ Brokers = 1 << iota // ActiveMQ Classic
	Artemis
	RabbitMQ

	AllBrokers = ActiveMQ | Artemis | RabbitMQ
)

// Scope is a set of situations. A situation is a command and, for SEND and SUBSCRIBE, a kind of destination. Exactly
// one situation applies to a frame.
type Scope uint32

// The situations.
const (
	SubscribeTopic         Scope = 1 << iota // the live messages of a topic or an exchange
	SubscribeDurable                         // a durable subscription to a topic, an exchange or /topic-store
	SubscribeReplay                          // the stored messages of a topic, without a durable subscription
	SubscribeBoundConsumer                   // a stored topic that is bound to a JetStream consumer
	SubscribeQueue                           // an ordinary queue, as a consumer
	SubscribeBoundQueue                      // a queue in destinations.bindings, as a consumer
	SubscribeSessionQueue                    // a queue in queues.sessions, as a consumer
	SubscribeVirtualTopic                    // the queue of an ActiveMQ virtual topic
	SubscribeBrowser                         // a queue, with browser:true
	SubscribeResponder                       // /command or /query
	SubscribeReply                           // /reply
	SubscribeTemporary                       // /temp-queue or /temp-topic
	SubscribeUser                            // /user
	SendTopic                                // a topic, an exchange, /user, or a reply or temporary destination
	SendTopicStore                           // /topic-store
	SendQueue                                // an ordinary queue
	SendBoundQueue                           // a queue in destinations.bindings
	SendSessionQueue                         // a queue in queues.sessions
	SendRequest                              // /command or /query
	Connect
	Unsubscribe
	Nack
	Message // a header that the broker adds to a MESSAGE
)

// Common sets of situations.
const (
	Subscribe = SendTopic - 1
	Send      = SendTopic | SendTopicStore | SendQueue | SendBoundQueue | SendSessionQueue | SendRequest

	// subscribeSharedQueue is every consumer of a queue that can have several consumers.
	subscribeSharedQueue = SubscribeQueue | SubscribeBoundQueue | SubscribeVirtualTopic
	// subscribeAnyQueue is every consumer of a destination that starts with /queue.
	subscribeAnyQueue = subscribeSharedQueue | SubscribeSessionQueue
	// subscribeAcked is every subscription whose acks reach JetStream.
	subscribeAcked = subscribeAnyQueue | SubscribeDurable | SubscribeBoundConsumer
	// subscribePrivate is every destination that belongs to one connection.
	subscribePrivate = SubscribeReply | SubscribeTemporary
	sendSharedQueue  = SendQueue | SendBoundQueue
	sendAnyQueue     = sendSharedQueue | SendSessionQueue
)

// Handling is what natstomp does with a header or destination.
type Handling uint8

// The kinds of handling.
const (
	Supported Handling = iota + 1 // natstomp does what the name means.
	Implied                       // natstomp does what the header asks for even without it, so the header needs no warning.
	Forwarded                     // Subscribers receive the header, which means nothing to the broker itself.
	Warned                        // natstomp accepts the frame and records a compatibility warning.
	Refused                       // The client gets an ERROR.
	Absent                        // natstomp does not add the header to a MESSAGE. Only for the scope Message.
)

// Rule is one row of the table. Rows are identified by their address and must not be modified.
type Rule struct {
	// Name is the name of the header, or the form of the destination.
	Name    string
	Brokers Brokers
	// AliasOf is the header for which Name is an alias. That header's rows apply. The remaining fields are not set.
	AliasOf string

	Scope    Scope
	Handling Handling
	// Values limits the row to these header values, ignoring case. If it is empty, the row applies to all values.
	Values []string
	// OffValue is the value that requests nothing, such as "false". It is case-insensitive. No row of the header
	// applies to that value, or to an empty one.
	OffValue string
	// Condition describes when the row applies, if that depends on more than the frame. [Find] skips such a row. The
	// row is an exported variable instead, so the code that checks the condition can use it directly.
	Condition string

	// Prefix makes a destination row apply to the destinations that start with this text. If the row is Supported,
	// StandardPrefix replaces the text. See [FindPrefix].
	Prefix, StandardPrefix string
	// Channels makes a destination row apply to these channels, however the client spells them. A "*" at the end, or at
	// both ends, matches any text. See [FindChannel].
	Channels []string

	// Example is a value of the header, or a destination, to which the row applies.
	Example string
	// Text says what a Supported name does. For any other row it is the advice to the user. It is a clause without a
	// final period. It can become part of an ERROR, so it contains no colon.
	Text string
}

// Section is a group of rows with a common subject.
type Section struct {
	Title string
	Rules []*Rule
}

// Headers lists the rows for the headers that clients send. If several rows apply to a header, the first one decides.
var Headers = []Section{
	{"Connections", connectionRules},
	{"Message properties", propertyRules},
	{"Expiry, delay and deduplication", schedulingRules},
	{"Prefetch and acknowledgement", flowControlRules},
	{"Choosing messages and consumers", dispatchRules},
	{"Durable subscriptions", durableRules},
	{"Replays and streams", replayRules},
	{"Queue arguments", queueArgumentRules},
	{"Session queues", sessionQueueRules},
	{"Destination types", destinationTypeRules},
	{"Other headers", []*Rule{OtherHeader, InvalidValue, OmittedHeader}},
}

// OtherHeader applies to a header of SUBSCRIBE that has no row for the kind of destination. On SEND, it applies to a
// header that has rows for other kinds of destination only.
var OtherHeader = &Rule{
	Name: "any other header", Scope: Subscribe | Send, Handling: Warned,
	Condition: "no other row matches the header; on SEND, this concerns only the headers on this page, and not your own",
	Text:      "the header has no effect here, so you can remove it",
}

// InvalidValue applies to a value that natstomp ignores because the broker of the setting headers.dialect does.
var InvalidValue = &Rule{
	Name: "an invalid value", Brokers: ActiveMQ | RabbitMQ, Scope: Subscribe | sendAnyQueue | Unsubscribe | Nack, Handling: Warned,
	Condition: "the broker that `headers.dialect` names accepts the frame",
	Text:      "the value is invalid, so the header has no effect; correct the value or remove the header",
}

// OmittedHeader applies to a sender's header that is missing from a subscriber's copy of the message.
var OmittedHeader = &Rule{
	Name: "an omitted header", Scope: Message, Handling: Warned,
	Condition: "the subscriber's STOMP version cannot represent the header",
	Text:      "a subscriber did not receive the header; connect it with STOMP 1.2, or set `headers.dialect`",
}

// rulesByHeader holds the rows without a Condition, by header name and alias. aliasesByHeader holds each header's
// aliases.
var rulesByHeader, aliasesByHeader = func() (rules map[string][]*Rule, aliases map[string][]string) {
	rules, aliases = make(map[string][]*Rule), make(map[string][]string)
	for _, section := range Headers {
		for _, r := range section.Rules {
			if r.AliasOf != "" {
				aliases[r.AliasOf] = append(aliases[r.AliasOf], r.Name)
			} else if r.Condition == "" {
				rules[r.Name] = append(rules[r.Name], r)
			}
		}
	}
	for name, otherNames := range aliases {
		for _, alias := range otherNames {
			rules[alias] = rules[name]
		}
	}
	return rules, aliases
}()

// IsSubscribeHeader reports whether some kind of SUBSCRIBE has a row for header.
func IsSubscribeHeader(header string) bool {
	return slices.ContainsFunc(rulesByHeader[header], func(r *Rule) bool { return r.Scope&Subscribe != 0 })
}

// Aliases returns the other spellings of a header, in order of precedence. The caller must not modify the result.
func Aliases(header string) []string { return aliasesByHeader[header] }

// Spellings returns a header's name, followed by its Aliases.
func Spellings(header string) []string { return append([]string{header}, Aliases(header)...) }

// Find returns the row that decides about a header of a SEND or SUBSCRIBE in one situation. It returns nil if the value
// requests nothing, and for an application's own header on SEND. It does not allocate.
func Find(situation Scope, header, value []byte) *Rule {
	rules := rulesByHeader[string(header)]
	if slices.ContainsFunc(rules, func(r *Rule) bool { return len(value) == 0 || equalFold(r.OffValue, value) }) {
		return nil
	}
	isMeantForBroker := situation&Subscribe != 0
	for _, r := range rules {
		if r.Scope&situation != 0 && r.appliesTo(value) {
			return r
		}
		isMeantForBroker = isMeantForBroker || r.Scope&Send != 0
	}
	if !isMeantForBroker {
		return nil
	}
	return OtherHeader
}

// PlainText returns r.Text without the backquotes of Markdown, for use in an ERROR.
func (r *Rule) PlainText() string { return strings.ReplaceAll(r.Text, "`", "") }

func (r *Rule) appliesTo(value []byte) bool {
	return len(r.Values) == 0 || slices.ContainsFunc(r.Values, func(v string) bool { return equalFold(v, value) })
}

func equalFold(s string, value []byte) bool {
	return len(s) == len(value) && strings.EqualFold(s, string(value))
}

// forEach returns a copy of rule for each of the names.
func forEach(rule Rule, names ...string) []*Rule {
	rules := make([]*Rule, len(names))
	for i, name := range names {
		named := rule
		named.Name = name
		rules[i] = &named
	}
	return rules
}
