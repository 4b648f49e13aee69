package cluster_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/evidence"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	seedFlag      = flag.Uint64("seed", 0, "seed of TestFaults; 0 chooses one")
	faultsFlag    = flag.String("faults", "", "comma-separated faults for TestFaults, in place of those that the seed chooses")
	fewFaultsFlag = flag.Bool("few-faults", false, "end TestFaults after 6 faults, so that more seeds fit into the same time")
	disksFlag     = flag.Bool("disks", false, "add power cuts and full and frozen disks to TestFaults; needs root and mkfs.ext4")
)

const (
	minFaultCount = 6
	// maxStall is how long the load may make no progress. It allows for a slow election, and for a message that waits
	// twice in a row for JetStream's ack wait.
	maxStall = 80 * time.Second
)

// deployment is a way to run natstomp, or a set of such ways.
type deployment int

const (
	embeddedCluster deployment = 1 << iota
	singleFsync                // one node with the default durability, on a real disk
	singleOS                   // one node with the durability "os"
	externalCluster            // two nodes on three NATS servers
	externalServer             // two nodes on one NATS server

	single   = singleFsync | singleOS
	external = externalCluster | externalServer
)

// TestFaults runs the mixed load through every kind of fault, in random order. No receipted message may be lost or
// stuck, no transaction may be half applied or applied twice, and duplicates must be flagged. It backs the table of
// faults in the high-availability guide. The ordinary tier has a short run, with only a few flows and kills.
func TestFaults(t *testing.T) {
	if !tier.IsLong() {
		t.Parallel()
	}
	const threeKills = "kill-and-start,kill-and-start,kill-and-start"
	for _, tt := range []struct {
		name        string
		deployment  deployment
		shortFaults string
	}{
		{"cluster", embeddedCluster, ""},
		{"external", externalCluster, "kill-topic-leader"},
		{"one-nats-server", externalServer, ""},
		{"single", singleFsync, threeKills + ",pinned-durable-store"},
		{"durability-os", singleOS, threeKills},
	} {
		t.Run(tt.name, func(t *testing.T) {
			s := &scenario{t: t, deployment: tt.deployment}
			if tt.shortFaults == "" || *faultsFlag != "" {
				tier.Long(t)
			}
			if *disksFlag && !s.is(embeddedCluster|singleFsync) {
				t.Skip("does not sync every message")
			}
			if !s.is(embeddedCluster) { // The cluster alone keeps a small machine busy.
				t.Parallel()
			}
			s.start()
			for _, f := range s.chooseFaults(tier.Pick(tt.shortFaults, *faultsFlag)) {
				s.runFault(f)
			}
			s.finish()
		})
	}
}

// scenario is one run of TestFaults. Its cluster may have only one node.
type scenario struct {
	*cluster
	*load
	t          *testing.T
	deployment deployment
	sizes      []int    // of an embedded cluster, as for newPartitionableCluster; nil means 3
	extraArgs  []string // for all nodes
	env        []string
	random     *rand.Rand
	timeline   strings.Builder // the output of logf
	disks      []*disk         // by node, or nil without -disks
	configFile string          // empty, except during a fault that changes settings
	// lateQueues has the queue that was created during each fault so far.
	lateQueues  []*output
	pausedQueue string          // the queue that is paused during the current fault
	pauses      []time.Duration // the longest pause of a producer during each fault
	// pinQueues are the dead-letter queues of the pin flows, from which redrivenCount messages have returned.
	pinQueues     []string
	redrivenCount int
}

func (s *scenario) start() {
	t, seed := s.t, cmp.Or(*seedFlag, 1+rand.Uint64N(1e6))
	s.logf("seed %d", seed)
	t.Cleanup(func() { evidence.SaveLog(t, "timeline", s.timeline.String()) })
	s.random = rand.New(rand.NewPCG(seed, 0))
	switch {
	case s.is(embeddedCluster):
		if s.sizes == nil {
			s.sizes = []int{3}
		}
		s.cluster = newPartitionableCluster(t, s.sizes...)
	case s.is(external):
		s.prepareExternal()
	default:
		s.cluster = &cluster{args: [][]string{{
			"--listeners-tcp-address", testnet.FreeAddresses(t, 1)[0], "--nats-embedded-store-dir", "node-1",
			"--nats-embedded-durability", map[deployment]string{singleFsync: "fsync", singleOS: "os"}[s.deployment],
		}}}
	}
	s.configFile = rig.WriteFile(t, "natstomp.yaml", "")
	// Small blocks need a build of the current source, which would replace the old executable of an upgrade.
	if seed%3 != 0 && !s.is(external) && os.Getenv(testserver.UpgradeBinaryEnvVar) == "" {
		s.logf("small blocks")
		s.env = []string{testserver.SmallBlocksEnvVar + "=1"}
	}
	for node, address := range testnet.FreeAddresses(t, len(s.args)) {
		s.args[node] = append(s.args[node], "--listeners-nats-address", address)
	}
	s.growTo(slices.Min(append(s.sizes, len(s.args))))
	flows := slices.DeleteFunc(permanentFlows(), func(f *flow) bool { return !hasFlow(f.name) })
	s.load = startLoad(t, s.cluster, flows)
	s.waitForReceipts()
}

// growTo starts further nodes until there are size, and waits until all are ready.
func (s *scenario) growTo(size int) {
	for _, args := range s.args[len(s.nodes):size] {
		args = slices.Concat(args, loadArgs, s.extraArgs, []string{"--config", s.configFile})
		s.nodes = append(s.nodes, testserver.StartWithEnv(s.t, s.newNodeDir(), s.env, args...))
	}
	testserver.WaitUntilReady(s.t, s.nodes...)
}

// hasFlow reports whether the current tier runs the named permanent flow.
func hasFlow(name string) bool {
	return tier.IsLong() || slices.Contains([]string{"plain", "batches", "prices", "news", "swept", "gateway"}, name)
}

func (s *scenario) newNodeDir() string {
	switch {
	case *disksFlag:
		s.disks = append(s.disks, newDisk(s.t))
		return s.disks[len(s.disks)-1].dir
	case s.is(singleFsync):
		return natstest.DiskDir(s.t)
	default:
		return natstest.StoreDir(s.t)
	}
}

// logf logs an event with its time, and adds it to the evidence of a failure.
func (s *scenario) logf(format string, args ...any) {
	s.t.Helper()
	line := clock(time.Now()) + " " + fmt.Sprintf(format, args...)
	s.t.Log(line)
	s.timeline.WriteString(line + "\n")
}

// check fails the test if err is not nil, and lets it continue.
func (s *scenario) check(err error) {
	s.t.Helper()
	if err != nil {
		s.logf("FAILED: %v", err)
		s.t.Fail()
	}
}

// chooseFaults returns each possible fault at least once, in random order, unless names or a flag selects fewer.
func (s *scenario) chooseFaults(names string) (chosen []fault) {
	possible := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return f.only != 0 && !s.is(f.only) || f.needsDisks && s.disks == nil
	})
	if names != "" {
		for name := range strings.SplitSeq(names, ",") {
			i := slices.IndexFunc(possible, func(f fault) bool { return f.name == name })
			if i < 0 {
				s.t.Fatalf("the fault %q does not exist, or needs another deployment or -disks", name)
			}
			chosen = append(chosen, possible[i])
		}
		return chosen
	}
	for chosen = slices.Clone(possible); len(chosen) < minFaultCount; {
		chosen = append(chosen, possible[s.random.IntN(len(possible))])
	}
	s.random.Shuffle(len(chosen), func(i, j int) { chosen[i], chosen[j] = chosen[j], chosen[i] })
	if *fewFaultsFlag {
		return chosen[:minFaultCount]
	}
	return chosen
}

// runFault returns as soon as all nodes are ready and messages are confirmed, so the next fault can find a node that is
// still catching up.
func (s *scenario) runFault(f fault) {
	node, resumeQueue := s.random.IntN(len(s.nodes)), func() {}
	if tier.IsLong() {
		resumeQueue = s.purgeAndPause()
		s.sleep(0, 6*time.Second) // Sometimes the purges and the previous recovery have been cleaned up, and sometimes not.
		if conn, err := rig.Open(s.nodes[node].TCPAddr); err == nil {
			// This client leaves a message in its session queue and never returns. The queue must be emptied.
			defer conn.Close()
			queue := fmt.Sprint("/queue/session-ended-", len(s.pauses))
			(&client{Conn: conn}).sendAll(rig.Subscribe("s", queue, "ack", "client"), rig.Send(queue, "abandoned"))
		}
	}
	s.rush()
	startedAt := time.Now()
	s.logf("%s, %s", f.name, s.nodeName(node))
	f.run(s, node)
	testserver.WaitUntilReady(s.t, s.nodes...)
	resumeQueue()
	s.waitForReceipts()
	// A single node that is stopped or killed closes its connections, but has no reason to send an ERROR.
	if f.keepsClients || s.is(single) && !f.needsDisks && !f.rejectsSends && f.name != "pause" {
		s.check(s.checkDisconnects(startedAt, !f.keepsClients))
	}
	pause, flowName := s.longestPause(s.permanent, startedAt)
	s.pauses = append(s.pauses, pause)
	s.logf("%s is over: longest pause %v (%s)", f.name, pause, flowName)
}

// purgeAndPause purges some queues, and pauses one until resume is called.
func (s *scenario) purgeAndPause() (resume func()) {
	// A purge hides the loss of earlier messages, so every second queue keeps those that it got during its fault.
	if len(s.lateQueues)%2 == 1 {
		s.purge(s.lateQueues[len(s.lateQueues)-1])
	}
	if s.random.IntN(4) == 0 {
		s.purge(s.flow("@shop.exclusive").outputs[0])
	}
	paused := []string{"plain", "@shop.groups", "@hr.Consumer.selectors.VirtualTopic.orders"}[s.random.IntN(3)]
	s.pausedQueue = paused
	s.postUntilConfirmed(paused + "/pause")
	return func() { s.postUntilConfirmed(paused + "/resume") }
}

// rush lets some producers send at full speed, and returns while they still do so.
func (s *scenario) rush() {
	const countLeft = 300
	s.rushCount.Store(countLeft + 200 + s.random.Int64N(400))
	for start := time.Now(); s.rushCount.Load() > countLeft && time.Since(start) < maxStall; {
		time.Sleep(time.Millisecond)
	}
}

// createDuringFault starts clients that create a queue and two subscriptions, and then use them.
func (s *scenario) createDuringFault() {
	number := len(s.lateQueues) + 1
	queue, topic := lateFlows(number)
	s.lateQueues = append(s.lateQueues, queue.outputs[0])
	s.addFlow(queue)
	s.addFlow(topic)
	if tier.IsLong() {
		s.addFlow(s.lateWildcardFlow(number))
		s.addOutput(lateOutput(number))
	}
}

// post sends a request below /api/v1/queues/ to any node, and returns the status.
func (s *scenario) post(path string) int {
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post("http://"+s.nodes[s.random.IntN(len(s.nodes))].AdminAddr+"/api/v1/queues/"+path, "application/json", nil)
	must(s.t, err)
	must(s.t, response.Body.Close())
	return response.StatusCode
}

// postUntilConfirmed repeats post until it succeeds.
func (s *scenario) postUntilConfirmed(path string) {
	for start := time.Now(); s.post(path) != http.StatusOK; time.Sleep(time.Second) {
		if time.Since(start) > maxStall {
			s.t.Fatalf("%s POST %s still fails after %v", clock(time.Now()), path, maxStall)
		}
	}
}

// purge tries once to purge a queue through the admin API.
func (s *scenario) purge(o *output) {
	p := purge{startedAt: time.Now()}
	status := s.post(o.String() + "/purge")
	if p.endedAt, p.hasSucceeded = time.Now(), status == http.StatusOK; !p.hasSucceeded {
		s.logf("purging %s: status %d", o, status)
		p.endedAt = p.endedAt.Add(maxStall) // The purge may still take effect.
	}
	s.recordPurge(o, p)
}

// finish ends the load, and checks the replicas and the history.
func (s *scenario) finish() {
	s.waitUntilHealthy()
	s.waitForCreators()
	s.waitForReceipts()
	s.stopProducers()
	s.producers.Wait()
	s.isFinishing.Store(true)
	if s.is(external) && !tier.IsLong() {
		s.waitUntil(func() error {
			return s.withJetStream(0, func(js jetstream.JetStream) error { return forEachStream(js, shortenAckWait) })
		})
	}
	s.drain(func(o *output) bool { return len(o.consumers) > 0 })
	if s.is(embeddedCluster) && len(s.nodes) == 3 { // In a larger cluster, only its status compares the replicas.
		s.compareReplicas()
	}
	for _, f := range s.flows {
		for _, o := range f.outputs {
			if len(o.consumers) == 0 {
				s.startConsumer(o, nil)
			}
		}
	}
	s.drain(func(*output) bool { return true })
	s.check(s.checkDeliveries())
	if s.disks == nil && s.is(single|externalServer) {
		s.check(s.checkStoredOrder())
	}
	if s.disks == nil && s.is(single) {
		s.check(s.checkRedeliveryOrder())
	}
	// The partitions of the embedded cluster take messages away from consumers that are still connected.
	if s.disks == nil && !s.is(embeddedCluster) {
		s.check(s.checkGroups())
	}
	slices.Sort(s.pauses)
	s.logf("%d faults, %s, %d redriven pins; pauses: median %v, longest %v",
		len(s.pauses), s.summary(), s.redrivenCount, s.pauses[len(s.pauses)/2], slices.Max(s.pauses))
}

func (s *scenario) waitForCreators() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.creators.Wait()
	}()
	select {
	case <-done:
	case <-time.After(maxStall):
		s.t.Fatal("a queue or a subscription cannot be created")
	}
}

// drain waits until the included outputs have acknowledged their messages, and JetStream has nothing left to deliver to
// them. It fails the test if that stops making progress.
func (s *scenario) drain(isIncluded func(*output) bool) {
	wantBacklogCount := 0
	for _, f := range s.flows {
		for _, o := range f.outputs {
			if !isIncluded(o) {
				wantBacklogCount++
			}
		}
	}
	var err error
	for progressAt, previous := time.Now(), ""; time.Since(progressAt) < maxStall; time.Sleep(time.Second) {
		s.redrivePins()
		if err = s.checkComplete(isIncluded); err == nil {
			err = s.withJetStream(0, func(js jetstream.JetStream) error { return checkBacklogCount(js, wantBacklogCount) })
		}
		if err == nil {
			return
		} else if err.Error() != previous {
			progressAt, previous = time.Now(), err.Error()
		}
	}
	s.check(err)
}

// compareReplicas makes each node the leader of all streams and consumers. All nodes must have the same messages.
func (s *scenario) compareReplicas() {
	order := s.random.Perm(len(s.nodes))
	all := make([]backlogs, len(s.nodes))
	for _, node := range order {
		s.makeLeader(node)
		s.waitUntil(func() error {
			return s.withJetStream(node, func(js jetstream.JetStream) (err error) {
				if all[node], err = readBacklogs(js); err != nil {
					return err
				}
				return moveLeaders(js, func() string { return s.nodeName(node) }) // No leader may have changed meanwhile.
			})
		})
	}
	for node := range all {
		if err := all[node].missingFrom(all[s.after(node, 1)]); err != nil {
			s.t.Errorf("%s has messages that %s lacks:\n%v", s.nodeName(node), s.nodeName(s.after(node, 1)), err)
		}
	}
	s.waitUntilHealthy()
}

func (s *scenario) makeLeader(node int) {
	s.waitUntil(func() error {
		return s.withJetStream(node, func(js jetstream.JetStream) error {
			return moveLeaders(js, func() string { return s.nodeName(node) })
		})
	})
}

// waitForReceipts waits until every permanent flow has receipts for messages that it had not sent yet.
func (s *scenario) waitForReceipts() {
	s.t.Helper()
	start := time.Now()
	s.waitUntil(func() error { return s.checkReceipts(start) })
}

// waitForDeliveries waits until each named flow of this tier delivers a message that it had not sent yet.
func (s *scenario) waitForDeliveries(names ...string) {
	s.t.Helper()
	start := time.Now()
	for _, name := range names {
		if hasFlow(name) {
			s.waitUntil(func() error { return s.checkProgress("deliveries", s.newestDelivered, start, s.flow(name)) })
		}
	}
}

func (s *scenario) checkReceipts(since time.Time) error {
	return s.checkProgress("receipts", s.newestReceipted, since, s.permanent...)
}

// waitUntilHealthy waits until all replicas are current, as the guide asks before a node is taken out.
func (s *scenario) waitUntilHealthy() {
	s.t.Helper()
	s.waitUntil(func() error { return s.checkHealthy(0) })
}

func (s *scenario) checkHealthy(node int) error {
	args := []string{"cluster", "status"}
	if !s.is(embeddedCluster) {
		args = []string{"health"}
	}
	_, err := runAdminCommand(s.nodes[node], args...)
	return err
}

// waitUntil is like poll.Until, for conditions that are expensive to check and may have to wait for elections.
func (s *scenario) waitUntil(condition func() error) {
	s.t.Helper()
	deadline := time.Now().Add(maxStall)
	for err := condition(); err != nil; err = condition() {
		if time.Now().After(deadline) {
			s.t.Fatalf("%s after %v: %v", clock(time.Now()), maxStall, err)
		}
		time.Sleep(300 * time.Millisecond)
	}
}

// sleep lets the load run for a time that the seed chooses.
func (s *scenario) sleep(shortest, longest time.Duration) {
	time.Sleep(shortest + time.Duration(s.random.Int64N(int64(longest-shortest))))
}

func (s *scenario) is(d deployment) bool { return s.deployment&d != 0 }

// after returns the node that comes count places after the given node.
func (s *scenario) after(node, count int) int { return (node + count) % len(s.nodes) }
