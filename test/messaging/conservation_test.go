package messaging_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/settingstest"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/evidence"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	seedRange   = flag.String("seeds", tier.Pick("1-4", "1-300"), "seeds of TestConservation, such as 7 or 1-500")
	fullHistory = flag.Bool("history", false, "print all steps and the server's log if TestConservation fails")
)

// A round is the time between two restarts.
const minRounds, maxRounds, stepsPerRound = 3, 200, 40

// maxRefusedSettings limits the attempts to find settings that the server accepts.
const maxRefusedSettings = 100

// conservationEvents show that the steps reach the features and the limits. The first of every hundred seeds continues
// with further rounds until all of them have occurred.
var conservationEvents = []string{
	"consumed", "consumed from a subscription", "moved after a NACK", "moved by a TTL", "moved from a subscription",
	"deleted by a TTL", "deleted by a length limit", "queue deleted", "refused with queue full",
	"refused with store.max_bytes", "ack held", "committed to a queue", "committed to a subscription", "ACK committed",
	"NACK committed", "ABORT", "COMMIT refused", "closed in a transaction", "delivered after a delay",
	"moved by an operator", "redriven", "deleted by an operator", "paused", "subscription purged",
	"moved as a pin", "redriven to a subscription", "consumed from a stored topic", "refused by a stored topic",
	"sent in a row", "refused in a row",
}

// TestConservation checks that the server deletes a receipted message only if someone has asked for that, and
// that an acked message is gone.
func TestConservation(t *testing.T) {
	t.Parallel()
	from, to, _ := strings.Cut(*seedRange, "-")
	first, firstErr := strconv.ParseUint(from, 10, 64)
	last, lastErr := strconv.ParseUint(cmp.Or(to, from), 10, 64)
	if firstErr != nil || lastErr != nil || last < first {
		t.Fatalf("-seeds %s is neither a number nor a range", *seedRange)
	}
	for seed := first; seed <= last; seed++ {
		t.Run(fmt.Sprint(seed), bubble.Wrap(func(t *testing.T) { newScenario(t, seed).run() }))
	}
}

// scenario takes the random steps of one seed, and reports them to its ledger.
type scenario struct {
	ledger
	seed         uint64
	rand         *rand.Rand
	hosts, names []string
	arguments    map[string]queueOptions // by queue name
	storeDir     string
	log          rig.Log
	server       *connector.Server
	consumers    []*peer
	logs         logLedger
}

func newScenario(t *testing.T, seed uint64) *scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := &scenario{
		ledger: ledger{
			t: t, messages: map[string]*trackedMessage{}, counts: map[string]int{}, deliveries: make(chan delivery, 10_000),
		},
		seed: seed, rand: r, storeDir: natstest.StoreDir(t), arguments: map[string]queueOptions{},
		logs:  logLedger{backlogs: map[address][]logEntry{}},
		hosts: pick(r, []string{"/"}, []string{"prod"}, []string{"/", "/", "test"}, []string{"prod", "prod", "test"}),
	}
	for _, i := range r.Perm(len(queueNames))[:3+r.IntN(3)] {
		s.names = append(s.names, queueNames[i])
	}
	for _, name := range s.names {
		s.arguments[name] = randomOptions(r, name, s.names)
	}
	for i := range 2 {
		s.backlogs = append(s.backlogs, &backlog{
			address: address{pick(r, s.hosts...), fmt.Sprint("durable", i)},
			topic:   pick(r, "mail", "mail.>", "VirtualTopic.>"), color: sometimes(r, 30, s.randomColor()),
			target: sometimes(r, 25, s.names...), expires: sometimes(r, 15, 20*time.Second),
		}, &backlog{
			address: address{pick(r, s.hosts...), fmt.Sprintf("Consumer.app%d.VirtualTopic.orders", i)},
			topic:   "VirtualTopic.orders",
		})
	}
	t.Cleanup(func() {
		s.stop()
		evidence.SaveLog(t, s.storeDir, strings.Join(s.history, "")+s.log.String())
		if t.Failed() && *fullHistory {
			t.Log(s.log.String())
		} else if t.Failed() {
			t.Logf("to repeat: go test ./test/messaging -run TestConservation -seeds %d -history", seed)
		}
	})
	return s
}

func (s *scenario) run() {
	steps := slices.Concat(
		slices.Repeat([]func(){s.sendToQueue, s.work}, 5),
		slices.Repeat([]func(){s.sendToTopic, s.joinQueue, s.leave, s.wait, s.transact, s.operate}, 3),
		slices.Repeat([]func(){s.joinBacklog, s.createQueue, s.sendToLog, s.sendInARow}, 2),
		[]func(){s.discardBacklog, s.endTransaction, s.operateOnBacklog, s.passBesidePin, s.joinLog},
	)
	isMissing := func(event string) bool { return s.counts[event] == 0 }
	for round := 0; round < minRounds || s.seed%100 == 1 && slices.ContainsFunc(conservationEvents, isMissing); round++ {
		if round == maxRounds {
			s.t.Fatalf("got the events %v, want all of %q", s.counts, conservationEvents)
		}
		for i := range stepsPerRound {
			// Each step has its own random numbers, so that a choice of the server does not change all later steps.
			s.rand = rand.New(rand.NewPCG(s.seed, uint64(1+round*stepsPerRound+i)))
			if i == 0 {
				s.restart()
			} else {
				pick(s.rand, steps...)()
			}
			s.observe()
		}
		s.checkAcksAreFinal()
	}
	s.dropConsumers()
	s.awaitMoves()
	s.resumeAll()
	s.consumeAll()
	for key := range s.logs.backlogs {
		s.consumeLog(key)
	}
	s.t.Log(s.counts)
}

func (s *scenario) wait() {
	time.Sleep(pick[time.Duration](s.rand, 200, 600, 1000, 1000, 3000, 3000, 7000, 35_000) * time.Millisecond)
}

// awaitMoves lets the short TTLs pass. It then waits until the overdue messages have moved, or the judge fails.
func (s *scenario) awaitMoves() {
	s.observe()
	time.Sleep(6 * time.Second)
	s.observe()
	for queue, q := range s.queues {
		for _, head := range q.stays {
			for !head.overdueSince.IsZero() && slices.Contains(s.queues[queue].stays, head) {
				time.Sleep(5 * time.Second)
				s.observe()
			}
		}
	}
}

// observe waits until the server is idle, and calls the judge.
func (s *scenario) observe() {
	bubble.Settle()
	s.noteConsumers()
	s.judge()
	s.noteConsumers() // for the new queues
}

func (s *scenario) noteConsumers() {
	for _, p := range s.consumers {
		if p.backlog != nil {
			p.backlog.consumedAt = time.Now()
		}
		for queue, q := range s.queues {
			if queue.host == p.host && slices.ContainsFunc(p.patterns, func(pattern string) bool {
				return pattern == queue.name || matchesName(pattern, queue.name) && !s.settings.isDeadLetterQueue(queue.name)
			}) {
				q.consumedAt = time.Now()
				s.queues[queue] = q
			}
		}
	}
}

func (s *scenario) dropConsumers() {
	for len(s.consumers) > 0 {
		s.drop(s.consumers[0])
	}
}

func (s *scenario) stop() {
	if s.server != nil {
		rig.Shutdown(s.t, s.server)
		s.server = nil
		if err := testserver.FindLeaks(s.log.String()); err != nil {
			s.t.Error(err)
		}
	}
	s.dropConsumers()
}

// restart starts the server with changed settings, sometimes after more than the default of store.max_age.
func (s *scenario) restart() {
	if s.js != nil {
		s.js.Conn().Close()
	}
	s.stop()
	time.Sleep(time.Millisecond + sometimes(s.rand, 40, time.Second, 10*time.Second, 8*24*time.Hour))
	s.noteLogAge() // The old store.max_age applies until the next start.
	s.startedAt = time.Now()
	for attempt := 0; s.server == nil; attempt++ {
		if err := s.configure(randomSettings(s.rand, s.names, s.settings)); attempt == maxRefusedSettings {
			s.must(err)
		} else if err != nil {
			s.record("settings refused", err)
		}
	}
	s.record("start", "\n"+s.settings.yaml())
	err := s.server.Start(s.t.Context())
	if refusal, ok := errors.AsType[*connector.DropError](err); ok {
		s.record("confirm", refusal)
		s.must(s.configure(s.settings, "--confirm-drop", refusal.Code))
		err = s.server.Start(s.t.Context())
	}
	s.must(err)
	poll.Until(s.t, s.server.Ready)
	_, s.js = natstest.Connect(s.t, s.server.Status().NATS.ClientAddress)
}

// configure creates the server, unless it refuses the settings.
func (s *scenario) configure(settings serverSettings, flags ...string) error {
	file := filepath.Join(s.t.TempDir(), "natstomp.yaml")
	s.must(os.WriteFile(file, []byte(settings.yaml()), 0o600))
	cfg, err := settingstest.Load(append(flags, "--config", file))
	if err != nil {
		return err
	}
	local := rig.Config(s.storeDir)
	cfg.Listeners, cfg.NATS, cfg.Logger = local.Listeners, local.NATS, slog.New(slog.NewTextHandler(&s.log, nil))
	cfg.NATS.Embedded.Listen, cfg.Listeners.Admin.Address = "127.0.0.1:0", "127.0.0.1:0"
	if s.server, err = connector.New(cfg); err == nil {
		s.settings, s.inForce = settings, append(s.inForce, settings)
	}
	return err
}

// consumeAll checks that clients can consume all remaining messages. They name only the dead-letter queues, and leave
// the other queues to a wildcard.
func (s *scenario) consumeAll() {
	for _, host := range slices.Compact(slices.Clone(s.hosts)) {
		s.subscribeToQueues(host, []string{">"}, "")
	}
	for _, b := range s.backlogs {
		if b.exists {
			s.resume(b, "")
		}
	}
	start, progressAt := time.Now(), time.Now()
	for ; ; time.Sleep(time.Second) {
		s.observe()
		for queue, q := range s.queues {
			if len(q.stays) > 0 && q.consumedAt.Before(start) {
				s.subscribeToQueues(queue.host, []string{queue.name}, "")
			}
		}
		for _, p := range s.consumers {
			for len(p.messages) > 0 {
				s.ack(p, <-p.messages)
				progressAt = time.Now()
			}
		}
		if m := s.findConsumable(); m == nil && time.Since(progressAt) > time.Second {
			return
		} else if m != nil && s.isLate(progressAt) {
			s.failf(m.id, "is stored, but no consumer receives it")
		}
	}
}

// findConsumable returns a message that a consumer has yet to receive, or nil.
func (s *scenario) findConsumable() *trackedMessage {
	for _, q := range s.queues {
		for _, stored := range q.stays {
			if stored.isOwed && !stored.waitsForRoom {
				return stored.trackedMessage
			}
		}
	}
	for _, m := range s.messages {
		if len(m.owedTo) > 0 {
			return m
		}
	}
	return nil
}
