package judges_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// This file defines what the random sequences consist of.

// place is a group of destinations of one kind.
type place struct {
	sendScope, subscribeScope compat.Scope
	sendTo, subscribeTo       []string
	headers                   []string // The headers that make a SUBSCRIBE one of this kind.
}

func (p place) isQueue() bool {
	return p.subscribeScope&(compat.SubscribeQueue|compat.SubscribeVirtualTopic) != 0
}

var (
	queues         = []string{"/queue/${id}", "/queue/${id}", "/queue/${id}.b"}
	topics         = []string{"/topic/${id}", "/topic/${id}.b", "/topic/${id}.b", "/topic/${id}.b.c"}
	activeMQTopics = []string{"/topic/${id}", "/topic/${id}.b", "/topic/${id}.*", "/topic/${id}.>"}
	rabbitMQTopics = []string{"/topic/${id}", "/topic/${id}.b", "/topic/${id}.*", "/topic/${id}.#"}
	temporaries    = []string{"/temp-queue/${id}", "/temp-topic/${id}"}
	queuePlace     = place{compat.SendQueue, compat.SubscribeQueue, queues, queues, nil}
)

// commonPlaces lists the usual destinations of each broker. The compatibility table adds the other forms.
var commonPlaces = map[string][]place{
	judges.ActiveMQ: {
		queuePlace, queuePlace, queuePlace,
		{compat.SendQueue, compat.SubscribeQueue, queues, []string{"/queue/${id}", "/queue/${id}.>"}, nil},
		{compat.SendQueue, compat.SubscribeBrowser, queues, queues, []string{"browser:true"}},
		{compat.SendTopic, compat.SubscribeTopic, topics, activeMQTopics, nil},
		{compat.SendTopic, compat.SubscribeDurable, topics, activeMQTopics, []string{"activemq.subscriptionName:d"}},
		{compat.SendTopic, compat.SubscribeTemporary, temporaries, temporaries, nil},
		{
			compat.SendTopic, compat.SubscribeVirtualTopic,
			[]string{"/topic/VirtualTopic.${id}", "/topic/VirtualTopic.${id}", "/topic/VirtualTopic.${id}.b"},
			[]string{"/queue/Consumer.x.VirtualTopic.${id}", "/queue/Consumer.y.VirtualTopic.${id}"},
			nil,
		},
	},
	judges.RabbitMQ: {
		queuePlace, queuePlace,
		{compat.SendTopic, compat.SubscribeTopic, topics, rabbitMQTopics, nil},
		{compat.SendTopic, compat.SubscribeDurable, topics, rabbitMQTopics, []string{"durable:true", "auto-delete:false"}},
	},
}

// deadLetterSubscriptions holds the headers with which a sequence watches its own dead letters.
var deadLetterSubscriptions = map[string]string{
	judges.ActiveMQ: `destination:/queue/ActiveMQ.DLQ "selector:run = '${id}'"`,
	judges.RabbitMQ: "destination:/queue/${id}-dead",
}

// headerValues replaces the example in the table for headers whose example has no effect on a short sequence, or would
// affect other sequences. <n> stands for the number of the frame.
var headerValues = map[string][]string{
	"selector":                  {"a = 1", "a > 0", "a <> 1 OR JMSPriority > 4"},
	"prefetch-count":            {"1", "2"},
	"activemq.prefetchSize":     {"1", "2"},
	"priority":                  {"0", "4", "9"},
	"x-priority":                {"<n>"},
	"activemq.priority":         {"<n>"},
	"persistent":                {"true", "false"},
	"requeue":                   {"true", "false"},
	"JMSXGroupID":               {"g", "h"},
	"user-id":                   {"guest"},
	"host":                      {"/"},
	"reply-to":                  {"/temp-queue/${id}", "/queue/${id}.b", "/topic/${id}"},
	"x-queue-name":              {"${id}-named"},
	"x-max-length":              {"2"},
	"x-max-length-bytes":        {"7"},
	"x-overflow":                {"drop-head", "reject-publish"},
	"x-dead-letter-exchange":    {""},
	"x-dead-letter-routing-key": {"${id}-dead"},
	"expires":                   {"1", "4000000000000"},
	"JMSExpiration":             {"1", "4000000000000"},
	"JMSReplyTo":                {"${id}.b"},
	"expiration":                {"1000", "600000"},
	"x-message-ttl":             {"1000", "600000"},
	"x-expires":                 {"600000"},
	"AMQ_SCHEDULED_DELAY":       {"1000"},
	"AMQ_SCHEDULED_REPEAT":      {"1"},
	"AMQ_SCHEDULED_CRON":        {"0 0 1 1 *"},
}

// timerPattern matches a SEND that has an effect up to two seconds later. ActiveMQ also schedules a delay of 0.
var timerPattern = regexp.MustCompile(`:1000 |AMQ_SCHEDULED_`)

// companionHeaders lists the headers that a header needs to have an effect.
var companionHeaders = map[string][]string{
	"x-dead-letter-exchange":    {"x-dead-letter-routing-key:${id}-dead"},
	"x-dead-letter-routing-key": {"x-dead-letter-exchange:", "x-message-ttl:1000"},
	"x-overflow":                {"x-max-length:2"},
	"AMQ_SCHEDULED_REPEAT":      {"AMQ_SCHEDULED_PERIOD:1000"},
}

const repeatedAck = "the last ACK or NACK again"

// carelessSteps lists frames that break a rule of STOMP. <id> and <destination> stand for those of a subscription of
// the connection, and <n> for the number of the frame.
var carelessSteps = []string{
	repeatedAck,
	"> ACK id:unknown message-id:unknown subscription:<id> receipt:<n>",
	"> ACK receipt:<n>",
	"> UNSUBSCRIBE id:unknown receipt:<n>",
	"> UNSUBSCRIBE receipt:<n>",
	"> COMMIT transaction:unknown receipt:<n>",
	"> ABORT transaction:unknown",
	"> BEGIN transaction:again receipt:<n>",
	"> SEND receipt:<n> | m<n>",
	"> SEND | m<n>",
	"> SEND destination:/queue/${id}-x transaction:unknown receipt:<n> | m<n>",
	"> SEND destination:<destination> run:${id} a:1 a:2 b: | m<n>",
	`> SEND destination:<destination> run:${id} "b: x " c:d:e receipt:<n> | m<n>`,
	"> SEND destination:<destination> run:${id} priority:high receipt:<n> | m<n>",
	"> SUBSCRIBE id:s<n> receipt:<n>",
	"> SUBSCRIBE id:<id> destination:/topic/${id}-x receipt:<n>",
	"> SUBSCRIBE destination:/topic/${id} receipt:<n>",
	"> SUBSCRIBE id:s<n> destination:/topic/${id} ack:sometimes receipt:<n>",
	`> SUBSCRIBE id:s<n> destination:/topic/${id}-x "selector:a =" receipt:<n>`,
	"> CONNECT accept-version:1.2 login:guest passcode:guest",
	"> PUBLISH receipt:<n>",
	`>> "SEND\ndestination:/topic/${id}\nno colon\nreceipt:<n>\n\nm<n>\x00"`,
	`>> "SEND\ndestination:/topic/${id}\npath:dir\\file\nreceipt:<n>\n\nm<n>\x00"`,
	`>> "SEND\ndestination:/topic/${id}\ncr:x\ry\nreceipt:<n>\n\nm<n>\x00"`,
	`>> "SEND\r\ndestination:/topic/${id}\r\nreceipt:<n>\r\n\r\nm<n>\x00\r\n"`,
}

// row is a row of the compatibility table.
type row struct {
	compat.Rule
	isDestination bool
}

// exampleNames replaces the names in the table's examples of destinations by names that belong to one run.
var exampleNames = strings.NewReplacer("orders", "${id}", "news", "${id}", "returns", "${id}.b", "sport", "${id}.b",
	"dlq.*", "dlq.${id}.*", "VirtualTopic.>", "VirtualTopic.${id}.>")

// undrawnPattern matches the examples of the destinations that no sequence uses. They belong to the whole broker, so
// their messages depend on the other sequences, or only natstomp can generate them.
var undrawnPattern = regexp.MustCompile(`ActiveMQ\.|amq\.rabbitmq\.|amq\.natstomp-`)

// rowsOf returns the rows of the compatibility table that sequences for the broker draw from. An alias has a copy of
// each row of its header.
func rowsOf(broker string) []row {
	isOwn := func(r *compat.Rule) bool {
		return r.Brokers&map[string]compat.Brokers{judges.ActiveMQ: compat.ActiveMQ, judges.RabbitMQ: compat.RabbitMQ}[broker] != 0
	}
	var headers []*compat.Rule
	for _, section := range compat.Headers {
		headers = append(headers, section.Rules...)
	}
	var rows []row
	for _, r := range filter(headers, isOwn) {
		for _, target := range filter(headers, func(t *compat.Rule) bool { return t == r || t.Name == r.AliasOf }) {
			rows = append(rows, row{Rule: *target})
			rows[len(rows)-1].Name = r.Name
		}
	}
	for _, r := range filter(compat.Destinations, isOwn) {
		if !undrawnPattern.MatchString(r.Example) {
			rows = append(rows, row{*r, true})
		}
	}
	// Leave out the rows for natstomp's own kinds of destination, and those that describe a condition without a header.
	situations := compat.Connect | compat.Unsubscribe | compat.Nack
	for _, p := range commonPlaces[broker] {
		situations |= p.sendScope | p.subscribeScope
	}
	return filter(rows, func(r row) bool { return r.Scope&situations != 0 && (r.isDestination || r.Condition == "") })
}

var topicPattern = regexp.MustCompile(`^(/(remote-temp-)?topic/|topic://|/exchange/)`)

// placeOf returns the place for a row about a form of destination.
func placeOf(r row) place {
	p, destinations := place{sendScope: compat.SendQueue, subscribeScope: compat.SubscribeQueue}, []string{exampleNames.Replace(r.Example)}
	if topicPattern.MatchString(r.Example) {
		p = place{sendScope: compat.SendTopic, subscribeScope: compat.SubscribeTopic}
	} else if strings.Contains(r.Example, "VirtualTopic.") {
		p.subscribeScope = compat.SubscribeVirtualTopic
	}
	if r.Scope&compat.Send != 0 {
		p.sendTo = destinations
	}
	if r.Scope&compat.Subscribe != 0 {
		p.subscribeTo = destinations
	}
	return p
}

// isShared reports whether all sequences use the same name for the place. Only one of them can run at a time.
func (p place) isShared() bool {
	return slices.ContainsFunc(slices.Concat(p.sendTo, p.subscribeTo), func(name string) bool { return !strings.Contains(name, "${id}") })
}

// TestSequencesCoverTable checks that the differential test can use each row of the compatibility table.
func TestSequencesCoverTable(t *testing.T) {
	for broker := range commonPlaces {
		rows := rowsOf(broker)
		if len(rows) > defaultSequenceCount {
			t.Errorf("%s has %d rows, but only %d sequences", broker, len(rows), defaultSequenceCount)
		}
		for _, r := range rows {
			if r.isDestination && placeOf(r).isShared() && placeOf(r).isQueue() {
				t.Errorf("sequences would share the queue %s, so use one of exampleNames or extend undrawnPattern", r.Example)
			}
			if r.Example == "" && headerValues[r.Name] == nil {
				t.Errorf("%s needs an example, or an entry in headerValues", r.Name)
			}
		}
	}
}
