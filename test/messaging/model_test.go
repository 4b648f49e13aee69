package messaging_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	seed      = flag.Uint64("seed", 1, "seed of the random steps")
	stepsFlag = flag.Int("steps", 0, "minimum number of frames that the clients of each test send; 0 lets the tier decide")
)

// clientCount is the number of clients that take steps.
const clientCount = 5

func TestDeliveriesMatchModel(t *testing.T) {
	t.Parallel()
	runModel(t, setup{deployment: single, steps: tier.Pick(500, 50_000), unmatchedPercent: 5})
}

func TestDeliveriesMatchModelOnTwoNodes(t *testing.T) {
	t.Parallel()
	runModel(t, setup{deployment: twoNodes, steps: tier.Pick(500, 10_000), unmatchedPercent: 5})
}

// A consumer can wait 5 s for a message that was set aside.
func TestDeliveriesMatchModelWithSmallWindow(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		runModel(t, setup{deployment: single, steps: 750, unmatchedPercent: 40, setsAside: true})
	})
}

// setup holds the parameters of a test.
type setup struct {
	deployment       deploymentKind
	steps            int
	unmatchedPercent int // the share of messages that no selector matches
	// setsAside selects a small dispatch window. All consumers have a selector, so that unmatched messages fill it.
	setsAside bool
	// hasFailingConsumers lets consumers miss the ack timeout and reach queues.max_returns. It needs the fake clock.
	hasFailingConsumers bool
}

// queueKind describes how a queue is configured and used.
type queueKind struct {
	name             string
	hasPriorities    bool
	sendsMaxPriority bool // The priorities come from a SUBSCRIBE header instead of a setting.
	isExclusive      bool // the setting exclusive
	exclusivePercent int  // the share of subscriptions that ask to be exclusive
	plainSteps       int  // the number of steps before a client uses a feature that needs the dispatcher
}

var queueKinds = []queueKind{
	{name: "priority-header", hasPriorities: true, sendsMaxPriority: true},
	{name: "exclusive-header", exclusivePercent: 25},
	{name: "plain-at-first", plainSteps: 40},
	{name: "priority-setting", hasPriorities: true, exclusivePercent: 5},
	{name: "exclusive-setting", isExclusive: true},
}

// requiredEvents must all occur in each test. Otherwise the test has not covered what it claims to.
var requiredEvents = []string{
	"SEND", ack, nack, nackDelayed, reject, "committed SEND", "committed ACK", "committed NACK", "ABORT",
	unsubscribe + " with unacked messages", disconnect + " with unacked messages", dropSocket + " with unacked messages",
	"leaving with messages in flight", "dead letter after requeue:false", "dead letter after too many NACKs",
	"delivery with ack:auto", "delivery with ack:client", "delivery with ack:client-individual", "redelivery",
	"delivery that fills the prefetch", "delivery with overlapping selector", "step with an unmatched message",
	"delivery to the owner of a group", "delivery after a group has moved",
	"delivery by message priority", "delivery by consumer priority",
	"delivery to an exclusive consumer", "exclusive takeover",
}

// run is the state of one test. Apart from the channels, only the test's goroutine uses it.
type run struct {
	setup
	t             *testing.T
	rand          *rand.Rand
	nodes         []*node
	clients       []*client
	browser       *rig.Client
	incoming      chan incoming
	endedSessions chan struct{} // receives a value when a node has ended a session
	readers       sync.WaitGroup
	stepCount     int
	eventCounts   map[string]int
	history       []historyEntry
	restartedAt   time.Time // when the ack timeouts were last restarted

	// These fields describe the current queue.
	queue     *queue
	queueName string
	kind      queueKind
	firstStep int
	messages  map[string]*message // by body
}

// runModel takes random steps on one queue after another. It continues past the requested number of steps until every
// required event has occurred.
func runModel(t *testing.T, s setup) {
	if *stepsFlag > 0 {
		s.steps = *stepsFlag
	}
	t.Logf("-seed %d -steps %d", *seed, s.steps)
	r := &run{
		setup: s, t: t, rand: rand.New(rand.NewPCG(*seed, 0)), eventCounts: map[string]int{},
		incoming: make(chan incoming, 1024), endedSessions: make(chan struct{}, clientCount+1),
	}
	t.Cleanup(r.readers.Wait) // The readers end when the nodes have stopped.
	r.nodes = deploy(t, s.deployment, r.configure).nodes
	settings := r.nodes[0].cfg.Queues
	r.browser = rig.Connect(t, r.nodes[0].ListenerAddr("tcp"))
	for i := range clientCount {
		r.clients = append(r.clients, &client{name: fmt.Sprint("client", i), node: i % len(r.nodes)})
	}
	required := append(slices.Clip(requiredEvents), "delivery that closes a group")
	if s.setsAside {
		required = append(slices.Clip(requiredEvents), "delivery from beyond the window")
	} else if s.hasFailingConsumers {
		required = slices.Concat(requiredEvents, failureEvents)
	}
	for i := 0; r.stepCount < s.steps || len(required) > 0; i++ {
		if r.stepCount > s.steps+10_000 {
			t.Fatalf("these events did not occur in %d steps: %q", r.stepCount, required)
		}
		r.kind, r.firstStep, r.messages = queueKinds[i%len(queueKinds)], r.stepCount, map[string]*message{}
		r.queueName = fmt.Sprint(r.kind.name, "-", i)
		r.queue = &queue{
			window: settings.DispatchWindow, maxReturns: settings.MaxReturns,
			isDispatched: r.kind.hasPriorities || r.kind.isExclusive, count: r.count,
			deadLetters: map[string]string{}, owners: map[string]*consumer{}, releasedGroups: map[string]bool{},
		}
		for r.stepCount-r.firstStep < min(s.steps/len(queueKinds), 1_000) {
			r.takeStep()
		}
		r.verifyContent()
		required = slices.DeleteFunc(required, func(event string) bool { return r.eventCounts[event] > 0 })
	}
	if bubble.IsActive() {
		rig.WaitForRedo(t, r.nodes[0].js)
	}
	t.Logf("%d steps: %v", r.stepCount, r.eventCounts)
}

func (r *run) configure(cfg *connector.Config) {
	cfg.Queues.MaxDeliveries = maxDeliveries
	cfg.Queues.Settings = []connector.QueueSetting{
		{Queue: "priority-setting-*", MaxPriority: maxPriority}, {Queue: "exclusive-setting-*", Exclusive: true},
	}
	if r.setsAside {
		cfg.Queues.DispatchWindow, cfg.Queues.AckTimeout = 32, 0
	}
	if r.hasFailingConsumers {
		cfg.Queues.AckTimeout, cfg.Queues.MaxReturns, cfg.Queues.RedeliveryDelay = ackTimeout, 2, time.Millisecond
	}
	cfg.Hooks.Disconnected = func(*connector.Session, error) { r.endedSessions <- struct{}{} }
}

func (r *run) count(event string) { r.eventCounts[event]++ }

func (r *run) destination() string { return "/queue/" + r.queueName }

// staysPlain reports whether the next step must avoid selectors, groups and all else that needs the dispatcher.
func (r *run) staysPlain() bool { return !r.setsAside && r.stepCount-r.firstStep < r.kind.plainSteps }

// verifyContent ends all subscriptions, and compares the queue and its dead-letter queue with the model. It then
// consumes the remaining messages.
func (r *run) verifyContent() {
	for _, c := range r.clients {
		if c.consumer != nil {
			r.leave(c, disconnect, nil)
			r.finishStep()
		} else if c.transaction != nil {
			r.endTransaction(c, "ABORT")
		}
	}
	waiting := map[string]string{}
	for _, m := range r.queue.waiting {
		waiting[m.body] = ""
	}
	r.expectContent(r.destination(), waiting)
	r.expectContent("/queue/dlq/"+r.queueName, r.queue.deadLetters)

	c := r.clients[0]
	r.subscribe(c, &consumer{selector: noSelector, ackMode: "auto", prefetch: 1, isExclusive: r.kind.isExclusive})
	r.finishStep()
	r.expectContent(r.destination(), nil)
	r.leave(c, disconnect, nil)
}

// expectContent browses a queue until it holds exactly the wanted bodies, each once and with the given dead-letter
// reason. The server may still be processing acks at first.
func (r *run) expectContent(destination string, want map[string]string) {
	err := poll.Wait(func() error {
		got := map[string]string{}
		r.browser.Subscribe("b", destination, "browser", "true")
		for f := r.browser.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = r.browser.ExpectFrame("MESSAGE") {
			if _, ok := got[string(f.Body)]; ok {
				r.fatalf("%s holds %s twice", destination, f.Body)
			}
			got[string(f.Body)] = f.Get("x-dead-letter-reason")
		}
		r.browser.SendWithReceipt("UNSUBSCRIBE", "id", "b")
		if !maps.Equal(got, want) {
			return fmt.Errorf("%s holds %v, want %v", destination, got, want)
		}
		return nil
	})
	if err != nil {
		r.fatalf("%v", err)
	}
}
