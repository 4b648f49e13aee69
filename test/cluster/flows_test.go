package cluster_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// loadArgs are the arguments that the nodes of the mixed load need.
var loadArgs = []string{
	"--queues-sessions", "session-*", "--queues-max-returns", "1000", "--queues-dedup-window", "1h",
	"--nats-embedded-listen", "127.0.0.1:0", "--destinations-hosts", "shop,hr", "--queues-dispatch-window", "40",
	"--destinations-bare-names", "auto",
}

// The virtual hosts of the mixed load.
const defaultHost, shop, hr router.Host = "", "@shop.", "@hr."

// flow is a producer, and the subscriptions that must receive its receipted messages.
type flow struct {
	host         router.Host
	name         string
	destinations []string
	interval     time.Duration // the time between two messages
	padding      int           // the number of bytes that are added to each body
	hasGroups    bool
	hasDelays    bool
	canRush      bool     // see history.rushCount
	headers      []string // further headers of every SEND
	repeats      int      // the number of further copies that AMQ_SCHEDULED_REPEAT asks for
	// isTransaction makes the producer send partsPerTransaction messages to each destination in one transaction.
	isTransaction bool
	// hasDedupID makes the producer repeat an unconfirmed SEND or COMMIT. The other producers never repeat a message,
	// so any second copy is natstomp's.
	hasDedupID bool
	// usesGateway makes the producer a NATS client. See gatewayFlow.
	usesGateway bool
	// hasEnded is set only for a flow with pins, and stops its producer. See pinFlow.
	hasEnded *atomic.Bool
	// forwarder consumes from the flow's destination, and passes the messages on to the outputs. It may be nil.
	forwarder *output
	outputs   []*output
}

const partsPerTransaction = 2

// response is what a consumer does with a message.
type response int

const (
	acknowledge response = iota
	// forward acknowledges the message and sends it to two queues in one transaction.
	forward
	// reject moves the message to the dead-letter queue.
	reject
)

// output is a queue or a durable subscription.
type output struct {
	host        router.Host
	name        string // also the id of the subscription
	destination string
	// consumers has the extra SUBSCRIBE headers of each consumer. An output without consumers is read only at the end,
	// so its messages live through all faults.
	consumers [][]string
	response  response
	// absence is how long a consumer stays away between two connections.
	absence time.Duration
	// isPrompt makes the consumers respond to every message at once.
	isPrompt bool
	// isCumulative makes them use ack:client, and respond only to the last of several messages.
	isCumulative bool
	// hasNacks makes them requeue some first deliveries with a NACK.
	hasNacks bool
	// usesGateway makes them NATS clients. See gatewayFlow.
	usesGateway bool
	// isOneGroup means that all messages must be delivered like those of one message group.
	isOneGroup bool
	// arguments are further headers of every SUBSCRIBE. See retryFlow for retryQueue.
	arguments  []string
	retryQueue *output
	// pinFlow, if not nil, is the flow whose pins the consumers leave unacked, so that they are moved and redriven.
	pinFlow *flow
	// createOnce lets several flows share the output.
	createOnce sync.Once

	// These fields are guarded by the mutex of the history.
	createdAt time.Time
	purges    []purge
}

// newOutput returns an output whose consumers all subscribe with the extra headers.
func newOutput(name, destination string, consumerCount int, headerPairs ...string) *output {
	return &output{name: name, destination: destination, consumers: slices.Repeat([][]string{headerPairs}, consumerCount)}
}

func newQueue(name string, consumerCount int, headerPairs ...string) *output {
	return newOutput(name, "/queue/"+name, consumerCount, headerPairs...)
}

// newLaggingOutput returns an output whose consumer is offline for a part of the time.
func newLaggingOutput(name, destination string) *output {
	o := newOutput(name, destination, 1)
	o.absence = 10 * time.Second
	return o
}

// newFlow returns a flow that sends to the destinations of the outputs.
func newFlow(f flow, outputs ...*output) *flow {
	if f.interval == 0 {
		f.interval = 100 * time.Millisecond
	}
	if f.outputs = outputs; f.destinations == nil {
		for _, o := range outputs {
			f.destinations = append(f.destinations, o.destination)
		}
		f.destinations = slices.Compact(f.destinations)
	}
	return &f
}

// inHost moves new flows and their outputs to a host.
func inHost(host router.Host, flows ...*flow) []*flow {
	for _, f := range flows {
		if f.host = host; f.forwarder != nil {
			f.forwarder.host = host
		}
		for _, o := range f.outputs {
			o.host = host
		}
	}
	return flows
}

const slowInterval = 200 * time.Millisecond // for the flows that cost the most

// permanentFlows returns the flows that run from the start.
func permanentFlows() []*flow {
	inbox := newQueue("inbox", 2)
	inbox.response = forward
	selectors := newOutput("selectors", "/queue/Consumer.selectors.VirtualTopic.orders", 0)
	selectors.consumers = [][]string{{"selector", "parity = '0'"}, {"selector", "parity = '1'"}}
	// While one of these consumers is away, its messages fill the window and are set aside.
	setAside := newLaggingOutput("set-aside", "/queue/set-aside")
	setAside.consumers = selectors.consumers
	priorities := newQueue("priorities", 1)
	priorities.consumers, priorities.arguments = append(priorities.consumers, selectors.consumers...), []string{"x-max-priority", "9"}
	session, exclusive := newQueue("session-1", 1), newQueue("exclusive", 2, "activemq.exclusive", "true")
	session.isOneGroup, exclusive.isOneGroup = true, true
	plain, batches, delayed := newQueue("plain", 2), newQueue("batches", 2, "ack", "client"), newQueue("delayed", 1)
	plain.hasNacks, batches.hasNacks, batches.isCumulative = true, true, true
	return slices.Concat(inHost(defaultHost,
		newFlow(flow{name: "plain", interval: 25 * time.Millisecond, canRush: true}, plain),
		newFlow(flow{name: "batches", isTransaction: true, canRush: true, interval: slowInterval}, batches),
		newFlow(flow{name: "priorities", hasGroups: true}, priorities),
		newFlow(flow{name: "delayed", hasDelays: true, hasDedupID: true, headers: []string{"expiration", "3600000"}, interval: slowInterval}, delayed),
		newFlow(flow{name: "delayed-commit", hasDelays: true, isTransaction: true, interval: time.Second}, delayed),
		// This queue has no consumer, but must be empty in the end, like all others.
		newFlow(flow{name: "expiring", destinations: []string{"/queue/expiring"}, headers: []string{"expiration", "2000"}, interval: time.Second}),
		newFlow(flow{name: "unstored", destinations: []string{"/topic/unstored"}, interval: slowInterval}),
		// Only the SEND to the second queue asks for a receipt, which covers both. On a single node, this rate is
		// enough for held acks and lingering pulls.
		newFlow(flow{name: "trickle", interval: 15 * time.Millisecond}, newQueue("unreceipted", 1), newQueue("receipted", 1)),
		newFlow(flow{name: "session"}, session),
		newFlow(flow{name: "prices"}, newOutput("online", "/topic/prices", 1), newOutput("offline", "/topic/prices", 0)),
	), inHost(shop,
		newFlow(flow{name: "groups", hasGroups: true}, newQueue("groups", 2)),
		newFlow(flow{name: "set-aside", hasGroups: true, interval: 40 * time.Millisecond}, setAside),
		newFlow(flow{name: "exclusive"}, exclusive),
		newFlow(flow{name: "repeat", repeats: 2, interval: slowInterval}, newQueue("repeated", 1)),
		// All subscriptions to this topic consume, so natstomp keeps deleting its messages.
		newFlow(flow{name: "news", interval: slowInterval},
			newOutput("prompt", "/topic/news", 2), newLaggingOutput("lagging", "/topic/news")),
		newFlow(flow{name: "forward", destinations: []string{inbox.destination}, forwarder: inbox},
			newQueue("outbox", 1), newQueue("archive", 0)),
	), inHost(hr,
		newFlow(flow{name: "backlog", hasDedupID: true, padding: 8 << 10}, newQueue("backlog", 0)),
		newFlow(flow{name: "virtual", destinations: []string{"/topic/VirtualTopic.orders"}, hasGroups: true, interval: slowInterval},
			selectors, newLaggingOutput("billing", "/queue/Consumer.billing.VirtualTopic.orders")),
		newFlow(flow{name: "topic-commit", destinations: []string{"/topic/VirtualTopic.batches", "/topic/batches"}, isTransaction: true, interval: slowInterval},
			newOutput("virtual-batches", "/queue/Consumer.batches.VirtualTopic.batches", 1), newLaggingOutput("durable-batches", "/topic/batches")),
		// The padding makes the stream of redo records span several files.
		newFlow(flow{name: "transaction", isTransaction: true, padding: 2 << 10},
			newQueue("left", 1), newQueue("right", 0), newQueue("session-2", 1)),
		// In a rush, these SENDs share transactions.
		newFlow(flow{name: "composite", destinations: []string{"/queue/original,/queue/copy"}, canRush: true, interval: slowInterval},
			newQueue("original", 1), newQueue("copy", 0)),
		retryFlow(),
		gatewayFlow(),
	), inHost(defaultHost, twinFlows()...), inHost(shop, twinFlows()...))
}

// twinFlows returns the flows that run in two hosts, with the same user, destinations, subscription names and
// x-dedup-id values. If the hosts share one of these names, a message is lost or reaches the other host.
func twinFlows() []*flow {
	rejected := newQueue("rejected", 1)
	rejected.response = reject
	swept, audit := newLaggingOutput("swept", "/topic/swept"), newOutput("audit", "/topic-store/audit", 1)
	// Unlike an id, this name is not combined with the channel, which already differs between the hosts.
	swept.isPrompt, swept.arguments = true, []string{"durable-subscription-name", swept.name}
	return append(wildcardFlows(),
		// A node that overlooks this queue would send the messages to a topic.
		newFlow(flow{name: "untyped", destinations: []string{"untyped"}, interval: 300 * time.Millisecond}, newLaggingOutput("untyped", "/queue/untyped")),
		// An unacked message postpones the deletion of a topic's messages. Here that deletion runs in nearly every
		// round, also next to a backlog.
		newFlow(flow{name: "swept", interval: slowInterval}, swept),
		newFlow(flow{name: "store", interval: slowInterval}, audit),
		newFlow(flow{name: "dedup", isTransaction: true, hasDedupID: true, interval: slowInterval},
			newQueue("debits", 1), newQueue("credits", 0)),
		newFlow(flow{name: "reject", destinations: []string{rejected.destination}, forwarder: rejected, interval: slowInterval},
			newQueue("dlq/rejected", 1)),
	)
}

// lateFlows returns the flows that start during the fault with the given number: one to a new queue, and one to a new
// topic with an offline subscription. The hosts take turns.
func lateFlows(number int) (queue, topic *flow) {
	name, interval := "late-"+strconv.Itoa(number), 500*time.Millisecond
	flows := inHost([]router.Host{defaultHost, shop, hr}[number%3],
		newFlow(flow{name: "queue-" + name, interval: interval}, newQueue(name, 0)),
		newFlow(flow{name: "topic-" + name, interval: interval}, newOutput("offline-"+name, "/topic/"+name, 0)))
	return flows[0], flows[1]
}

// lateOutput returns a subscription that joins one of the permanent flows during the fault with the given number.
func lateOutput(number int) (flowName string, o *output) {
	name := "joined-" + strconv.Itoa(number)
	if number%2 == 0 {
		return "@shop.news", newLaggingOutput(name, "/topic/news")
	}
	return "@hr.virtual", newLaggingOutput(name, "/queue/Consumer."+name+".VirtualTopic.orders")
}

// String returns the name of f with its host.
func (f *flow) String() string { return f.host.Channel(f.name) }

// String returns the name of o with its host, as an operator writes it.
func (o *output) String() string { return o.host.Channel(o.name) }

// isAtomic reports whether all outputs get a message or none does.
func (f *flow) isAtomic() bool { return f.isTransaction || strings.Contains(f.destinations[0], ",") }

func (f *flow) partCount() int {
	if f.isTransaction {
		return partsPerTransaction
	}
	return 1
}

// frames returns the frames that send the message with the given number. The last one asks for a receipt. A body starts
// with the message's ID and the number of the part.
func (f *flow) frames(number int) (frames []stompclient.Frame) {
	id := f.messageID(number)
	group := number / 3 % 10 // Consumers that merely take turns would share such groups.
	headers := append([]string{"parity", strconv.Itoa(group % 2)}, f.headers...)
	// The messages of a group have the same parity, because a selector for a part of a group would change its order.
	// Some messages have no group, and so never wait for those of a failed node.
	if f.hasGroups && number%11 != 0 {
		headers = append(headers, "JMSXGroupID", strconv.Itoa(group), "priority", strconv.Itoa(number%7))
	}
	if f.hasEnded != nil && number%pinInterval == 1 {
		headers = append(headers, "pin", "true")
	}
	if f.hasDelays {
		headers = append(headers, "x-delay", fmt.Sprint(f.delay(number).Milliseconds()))
	}
	if f.repeats > 0 {
		headers = append(headers, "AMQ_SCHEDULED_PERIOD", "200", "AMQ_SCHEDULED_REPEAT", strconv.Itoa(f.repeats))
	}
	if f.isTransaction {
		frames, headers = append(frames, stompclient.New("BEGIN", "transaction", id)), append(headers, "transaction", id)
	}
	for _, destination := range f.destinations {
		for part := range f.partCount() {
			frames = append(frames, rig.Send(destination, f.body(id, strconv.Itoa(part)), headers...))
		}
	}
	if f.isTransaction {
		frames = append(frames, stompclient.New("COMMIT", "transaction", id))
	}
	last := &frames[len(frames)-1]
	last.Headers = append(last.Headers, stompclient.Header{Name: "receipt", Value: id})
	if f.hasDedupID {
		last.Headers = append(last.Headers, stompclient.Header{Name: "x-dedup-id", Value: router.LocalName(id)})
	}
	return frames
}

func (f *flow) delay(number int) time.Duration {
	if !f.hasDelays {
		return 0
	}
	return time.Duration(1+number*617%7000) * time.Millisecond // The longest exceed half of a cluster's ack wait.
}

func (f *flow) body(id, part string) string {
	return id + " " + part + " " + strings.Repeat("x", f.padding)
}

// messageID returns an ID that includes the host, so that the messages of twins can be told apart.
func (f *flow) messageID(number int) string { return f.String() + "#" + strconv.Itoa(number) }

func (o *output) mayHavePurged(m *message) bool {
	return slices.ContainsFunc(o.purges, func(p purge) bool { return m.sentAt.Before(p.endedAt) })
}

func (o *output) subscribeFrame(headerPairs ...string) stompclient.Frame {
	headers := slices.Concat(headerPairs, o.arguments, []string{"ack", "client-individual", "prefetch-count", "200"})
	if strings.HasPrefix(o.destination, "/topic") {
		headers = append(headers, "durable", "true")
	}
	return rig.Subscribe(o.name, o.destination, headers...)
}
