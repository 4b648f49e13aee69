package soak_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
)

var (
	modelSteps = flag.Int("model-steps", 50_000, "frames that the clients of TestModel send")
	modelSeed  = flag.Uint64("model-seed", 10, "seed of TestModel")
)

const (
	modelQueue = "/queue/model"
	modelDead  = "/queue/dlq/model"
	// modelDeliveries and modelReturns are queues.max_deliveries and queues.max_returns.
	modelDeliveries, modelReturns = 3, 2
	// modelDepth is how many messages there are at a time, about.
	modelDepth = 1_000
)

// TestModel has three consumers do at random what clients can do with one queue: acknowledge in all modes, refuse, hold too long, leave in
// all ways, send, and all of that in transactions. A small model in memory knows after each frame what may come next, and for every message
// what has become of it: nothing is lost, nothing comes again that is settled, nor unflagged; what failed too often, and nothing else, is a
// dead letter, once.
func TestModel(t *testing.T) {
	t.Logf("-model-seed %d -model-steps %d", *modelSeed, *modelSteps)
	srv := rig.Start(t, func(cfg *connector.Config) {
		cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.StoreDir = "127.0.0.1:0", natstest.StoreDir(t)
		cfg.Queues.MaxDeliveries, cfg.Queues.MaxReturns = modelDeliveries, modelReturns
		cfg.Queues.RedeliveryDelay, cfg.Queues.RedeliveryDelayMax = time.Millisecond, 10*time.Millisecond
	})
	m := &model{t: t, srv: srv, rand: rand.New(rand.NewPCG(*modelSeed, 0)), messages: map[string]*tracked{}}
	m.sleeper = &worker{m: m, name: "sleeper", mode: "client-individual"}
	for i := range 3 {
		w := &worker{m: m, name: fmt.Sprint("worker ", i)}
		m.workers = append(m.workers, w)
		w.come()
	}
	m.letters = rig.Connect(t, srv.ListenerAddr("tcp"))
	m.letters.Subscribe("dead", modelDead)
	for m.steps < *modelSteps || m.steps >= 50_000 && len(m.dead) < 4 && m.steps < 5**modelSteps { // Until there is a dead letter of each kind.
		m.round()
	}
	m.finish()
}

// model is what is known of the queue, and who works on it. Only the goroutine of the test uses it.
type model struct {
	t        *testing.T
	srv      *rig.Server
	rand     *rand.Rand
	workers  []*worker
	sleeper  *worker // takes messages and does nothing with them
	letters  *rig.Client
	steps    int // frames that were sent
	next     int // number of the next message
	messages map[string]*tracked
	open     int // messages that are neither settled nor dead letters
	dead     map[string]int
}

// tracked is what is known of a message.
type tracked struct {
	body     string
	holder   *worker // nil: the queue has it
	over     string  // why it must not come any more
	seq      uint64
	count    uint64 // x-delivery-count of its last delivery
	least    int    // failures that are certain
	most     int    // and with those that may have been: it was given back when its time was nearly over
	last     string // what the last one was
	returns  int    // connections that were lost over it
	unwanted bool   // NACK with requeue:false
}

// round has each worker send some frames, and reads what comes.
func (m *model) round() {
	for _, w := range m.workers {
		w.act()
	}
	for _, w := range m.workers {
		w.sync()
	}
	switch {
	case m.sleeper.conn == nil && m.rand.IntN(20) == 0:
		m.sleeper.subscribe("x-ack-wait", "1000", "prefetch-count", "30")
	case m.sleeper.conn != nil && m.rand.IntN(300) == 0:
		m.sleeper.disconnect()
	case m.sleeper.conn != nil:
		m.sleeper.sync()
	}
	m.bury()
}

// finish has all that is left acknowledged, until every message is accounted for, and looks whether NATS has kept anything.
func (m *model) finish() {
	if m.sleeper.conn != nil {
		m.sleeper.disconnect()
	}
	poll.Until(m.t, func() error {
		for _, w := range m.workers {
			for len(w.held) > 0 {
				w.settle("ACK", "")
			}
			w.sync()
		}
		m.bury()
		if m.open == 0 {
			return nil
		}
		for _, x := range m.messages {
			if x.over == "" {
				return fmt.Errorf("%d messages are lost, such as %+v", m.open, *x)
			}
		}
		return fmt.Errorf("%d are open", m.open)
	})
	m.t.Logf("%d messages, dead letters %v", len(m.messages), m.dead)
	for _, reason := range []string{"nack", "requeue", "timeout", "returned"} {
		if m.steps >= 50_000 && m.dead[reason] == 0 {
			m.t.Errorf("no dead letter of the reason %s, so that nothing was shown", reason)
		}
	}
	_, js := natstest.Connect(m.t, m.srv.Status().NATS.ClientAddress)
	for name, subjects := range map[string]string{rig.QueueStream("model"): ">", rig.QueueStream("dlq.model"): ">", "natstomp_redo": "_natstomp.redo.>"} {
		poll.Until(m.t, func() error {
			s, err := js.Stream(m.t.Context(), name)
			if err != nil {
				return err
			}
			info, err := s.Info(m.t.Context(), jetstream.WithSubjectFilter(subjects))
			if err == nil && len(info.State.Subjects) > 0 {
				err = fmt.Errorf("%s still has %v", name, info.State.Subjects)
			}
			return err
		})
	}
}

// create is a message that is about to be sent.
func (m *model) create() *tracked {
	m.next++
	return &tracked{body: strconv.Itoa(m.next)}
}

// sent says that messages are in the queue.
func (m *model) sent(xs ...*tracked) {
	for _, x := range xs {
		m.messages[x.body] = x
		m.open++
	}
}

// over says that a message is done with.
func (m *model) end(x *tracked, why string) {
	x.holder, x.over = nil, why
	m.open--
}

func (m *model) fault(f stompclient.Frame, x *tracked, text string, args ...any) {
	m.t.Helper()
	m.t.Fatalf("step %d: %s: %s; known of it: %+v", m.steps, f, fmt.Sprintf(text, args...), x)
}

// bury reads the dead letters that are there.
func (m *model) bury() {
	m.letters.SendCommand("BEGIN", "transaction", "sync")
	m.letters.SendCommand("ABORT", "transaction", "sync", "receipt", "sync")
	for f := m.letters.ReadAny(); f.Command != "RECEIPT"; f = m.letters.ReadAny() {
		x, reason := m.messages[string(f.Body)], f.Get("x-dead-letter-reason")
		if f.Command != "MESSAGE" || x == nil {
			m.fault(f, x, "it is none of the messages")
		}
		if reason == "timeout" && m.sleeper.conn != nil {
			m.sleeper.sync()
		}
		if x.holder == m.sleeper {
			x.timeOut()
		}
		right := map[string]bool{
			"requeue": x.unwanted, "returned": x.returns >= modelReturns,
			"nack": x.last == "nack" && x.most >= modelDeliveries, "timeout": x.last == "timeout" && x.most >= modelDeliveries,
		}
		if !right[reason] || x.over != "" || x.holder != nil || f.Get("x-dead-letter-from") != modelQueue {
			m.fault(f, x, "it should be no dead letter, or for another reason")
		}
		m.end(x, "it is a dead letter")
		if m.dead == nil {
			m.dead = map[string]int{}
		}
		m.dead[reason]++
	}
}

// timeOut says that a message was held for too long.
func (x *tracked) timeOut() {
	x.holder, x.last = nil, "timeout"
	x.least++
	x.most++
}
