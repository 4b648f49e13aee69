package cluster_test

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	seedFlag      = flag.Uint64("seed", 0, "seed of TestFaults; 0 chooses one")
	faultsFlag    = flag.String("faults", "", "comma-separated faults for TestFaults, in place of those that the seed chooses")
	fewFaultsFlag = flag.Bool("few-faults", false, "end TestFaults after 10 faults, so that more seeds fit into the same time")
	disksFlag     = flag.Bool("disks", false, "add power cuts and full disks to TestFaults; needs root and mkfs.ext4")
	logsFlag      = flag.String("logs", "", "directory in which TestFaults saves the logs of the nodes, and their data if it fails")
)

const (
	minFaultCount = 10
	// maxStall is how long the load may make no progress. It allows for a slow election, and for a message that waits
	// twice in a row for JetStream's ack wait.
	maxStall = 80 * time.Second
)

// TestFaults runs the mixed load through every kind of fault, in random order. No receipted message may be lost or
// stuck, no transaction may be half applied or applied twice, and duplicates must be flagged. It backs the table of
// faults in the high-availability guide.
func TestFaults(t *testing.T) {
	tier.Long(t)
	for name, nodeCount := range map[string]int{"cluster": 3, "single": 1} {
		t.Run(name, func(t *testing.T) {
			s := startScenario(t, nodeCount)
			for _, f := range s.chooseFaults() {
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
	t      *testing.T
	random *rand.Rand
	disks  []*disk // by node, or nil without -disks
	// lateQueues has the queue that was created during each fault so far.
	lateQueues []*output
	pauses     []time.Duration // the longest pause of a producer during each fault
}

func startScenario(t *testing.T, nodeCount int) *scenario {
	seed := *seedFlag
	if seed == 0 {
		seed = 1 + rand.Uint64N(1e6)
	}
	t.Logf("seed %d", seed)
	s := &scenario{t: t, random: rand.New(rand.NewPCG(seed, 0))}
	if nodeCount > 1 {
		s.cluster = newPartitionableCluster(t)
	} else {
		s.cluster = &cluster{args: [][]string{{
			"--listeners-tcp-address", testnet.FreeAddresses(t, 1)[0], "--nats-embedded-store-dir", "node-1",
			"--nats-embedded-durability", "fsync",
		}}}
	}
	var dirs []string
	for node := range s.args {
		if dirs = append(dirs, natstest.StoreDir(t)); *disksFlag {
			s.disks = append(s.disks, newDisk(t))
			dirs[node] = s.disks[node].dir
		}
	}
	t.Cleanup(func() { s.saveEvidence(seed) }) // This runs after the nodes have stopped.
	for node, args := range s.args {
		s.nodes = append(s.nodes, testserver.StartInDirWithoutWaiting(t, dirs[node], slices.Concat(args, loadArgs)...))
	}
	testserver.WaitUntilReady(t, s.nodes...)
	s.load = startLoad(t, s.cluster.addresses())
	s.waitForReceipts()
	return s
}

// saveEvidence writes the logs of the nodes to the directory of -logs, and after a failure also their data.
func (s *scenario) saveEvidence(seed uint64) {
	if *logsFlag == "" {
		return
	}
	must(s.t, os.MkdirAll(*logsFlag, 0o755))
	for node, server := range s.nodes {
		path := filepath.Join(*logsFlag, fmt.Sprintf("%s-%d-%s", filepath.Base(s.t.Name()), seed, s.nodeName(node)))
		must(s.t, os.WriteFile(path+".log", []byte(server.Log()), 0o600))
		if s.t.Failed() {
			if err := os.CopyFS(path, os.DirFS(s.dataDir(node))); err != nil {
				s.t.Log(err)
			}
		}
	}
}

// chooseFaults returns each possible fault at least once, in random order, unless a flag selects fewer.
func (s *scenario) chooseFaults() (chosen []fault) {
	possible := slices.DeleteFunc(slices.Clone(faults), func(f fault) bool {
		return f.needsCluster && !s.isCluster() || f.needsDisks && s.disks == nil
	})
	if *faultsFlag != "" {
		for name := range strings.SplitSeq(*faultsFlag, ",") {
			i := slices.IndexFunc(possible, func(f fault) bool { return f.name == name })
			if i < 0 {
				s.t.Fatalf("the fault %q does not exist, or needs a cluster or -disks", name)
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
	// A purge hides the loss of earlier messages, so every second queue keeps those that it got during its fault.
	if len(s.lateQueues)%2 == 1 {
		s.purge(s.lateQueues[len(s.lateQueues)-1])
	}
	if s.random.IntN(4) == 0 {
		s.purge(s.flow("@shop.exclusive").outputs[0])
	}
	// One of these queues is paused during the fault.
	paused := []string{"plain", "@shop.groups", "@hr.Consumer.selectors.VirtualTopic.orders"}[s.random.IntN(3)]
	s.postUntilConfirmed(paused + "/pause")
	s.sleep(0, 8*time.Second) // Sometimes the purges and the previous recovery have been cleaned up, and sometimes not.
	node, startedAt := s.random.IntN(len(s.nodes)), time.Now()
	s.t.Logf("%s %s, %s", clock(startedAt), f.name, s.nodeName(node))
	f.run(s, node)
	testserver.WaitUntilReady(s.t, s.nodes...)
	s.postUntilConfirmed(paused + "/resume")
	s.waitForReceipts()
	pause, flowName := s.longestPause(s.permanent, startedAt)
	s.pauses = append(s.pauses, pause)
	s.t.Logf("%s %s is over: longest pause %v (%s)", clock(time.Now()), f.name, pause, flowName)
}

// createDuringFault starts clients that create a queue and two subscriptions, and then use them.
func (s *scenario) createDuringFault() {
	number := len(s.lateQueues) + 1
	queue, topic := lateFlows(number)
	s.lateQueues = append(s.lateQueues, queue.outputs[0])
	s.addFlow(queue)
	s.addFlow(topic)
	s.addFlow(s.lateWildcardFlow(number))
	s.addOutput(lateOutput(number))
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
		s.t.Logf("%s purging %s: status %d", clock(p.endedAt), o, status)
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
	s.drain(func(o *output) bool { return len(o.consumers) > 0 })
	if s.isCluster() {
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
	if err := s.checkDeliveries(); err != nil {
		s.t.Error(err)
	}
	slices.Sort(s.pauses)
	s.t.Logf("%d faults, %s; pauses: median %v, longest %v", len(s.pauses), s.summary(), s.pauses[len(s.pauses)/2], slices.Max(s.pauses))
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
		if err = s.checkComplete(isIncluded); err == nil {
			err = s.withJetStream(0, func(js jetstream.JetStream) error { return checkBacklogCount(js, wantBacklogCount) })
		}
		if err == nil {
			return
		} else if err.Error() != previous {
			progressAt, previous = time.Now(), err.Error()
		}
	}
	s.t.Error(err)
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

func (s *scenario) checkReceipts(since time.Time) (err error) {
	for _, f := range s.permanent {
		if s.receiptCount(f, since) <= maxUnconfirmed {
			err = errors.Join(err, fmt.Errorf("the flow %s gets no receipts", f))
		}
	}
	return err
}

// waitUntilHealthy waits until all replicas are current, as the guide asks before a node is taken out.
func (s *scenario) waitUntilHealthy() {
	s.t.Helper()
	s.waitUntil(func() error { return s.checkHealthy(0) })
}

func (s *scenario) checkHealthy(node int) error {
	server, args := s.nodes[node], []string{"cluster", "status"}
	if !s.isCluster() {
		args = []string{"health"}
	}
	if out, err := server.Command(append(args, "--admin-url", "http://"+server.AdminAddr)...); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	return nil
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

func (s *scenario) isCluster() bool { return len(s.nodes) > 1 }

// after returns the node that comes count places after the given node.
func (s *scenario) after(node, count int) int { return (node + count) % len(s.nodes) }
