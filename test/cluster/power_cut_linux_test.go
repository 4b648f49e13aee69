package cluster_test

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// journalBytes is the size of each of a node's journals.
const journalBytes = 16 << 20

// TestPowerCutsOfAllNodes cuts the power of all nodes under load, each time after another prelude. No receipted message
// may be lost, no message with a confirmed ACK may come back, and no transaction may be half applied.
//
// The clients cannot see that one replica is wrong, because the others repair it. The test therefore also examines the
// files of each node after the replay of its journals, before the node has met the others, and a backup of them.
func TestPowerCutsOfAllNodes(t *testing.T) {
	if !*disksFlag {
		t.Skip("make powercut runs this")
	}
	for _, tt := range []struct {
		fileSystem     string
		nodeCount      int
		hasSmallBlocks bool
	}{
		{"ext4", 3, false},
		{"xfs", 3, true},
		{"ext4", 5, true},
		{"xfs", 5, false},
	} {
		t.Run(fmt.Sprint(tt.fileSystem, "-", tt.nodeCount), func(t *testing.T) {
			p := startPowerCutTest(t, tt.fileSystem, tt.nodeCount, tt.hasSmallBlocks)
			for _, i := range rand.Perm(len(preludes)) {
				p.runCut(preludes[i])
			}
			p.drainAndJudge()
		})
	}
}

// prelude starts the clients, and brings the cluster into the state in which it loses power. The clients end with ctx.
type prelude struct {
	name string
	run  func(p *powerCutTest, ctx context.Context, node int)
}

var preludes = []prelude{
	{"full journals", (*powerCutTest).fillJournals},
	{"a cut of one node", (*powerCutTest).cutOneNode},
	{"a paused leader", (*powerCutTest).pauseLeader},
	{"an isolated leader", (*powerCutTest).isolateLeader},
	{"a clean restart", (*powerCutTest).restartCleanly},
}

// powerCutTest is a cluster whose nodes each have a disk and a replica of every queue. It does not run the mixed load
// of its scenario, which is too light to fill a journal and asks for no receipts of ACKs.
type powerCutTest struct {
	*scenario
	ledger *ledger
}

func startPowerCutTest(t *testing.T, fileSystem string, nodeCount int, hasSmallBlocks bool) *powerCutTest {
	t.Helper()
	s := &scenario{t: t, deployment: embeddedCluster, cluster: newPartitionableCluster(t, nodeCount)}
	s.random = rand.New(rand.NewPCG(rand.Uint64(), 0))
	if hasSmallBlocks {
		s.env = []string{testserver.SmallBlocksEnvVar + "=1"}
	}
	for _, args := range s.args {
		d := newDiskWith(t, fileSystem)
		args = append(args, "--nats-embedded-listen", "127.0.0.1:0", "--nats-replicas", strconv.Itoa(nodeCount))
		s.disks = append(s.disks, d)
		s.nodes = append(s.nodes, testserver.StartWithEnv(t, d.dir, s.env, args...))
	}
	p := &powerCutTest{scenario: s, ledger: &ledger{messages: map[string]*ledgerMessage{}}}
	t.Cleanup(p.ledger.clients.Wait)
	testserver.WaitUntilReady(t, p.nodes...)
	p.waitForLeaders(0)
	return p
}

// runCut runs a prelude, cuts the power of all nodes, checks their files, and starts them again.
func (p *powerCutTest) runCut(prelude prelude) {
	ctx, stopClients := context.WithCancel(p.t.Context())
	defer stopClients()
	p.logf("cut %d, after %s", p.ledger.cutCount+1, prelude.name)
	prelude.run(p, ctx, p.random.IntN(len(p.nodes)))
	for _, d := range p.disks {
		d.writeBack(p.t, []float64{0, 0.1, 0.5}[p.random.IntN(3)])
	}
	p.sleep(0, 50*time.Millisecond) // The files that were written back grow again.
	all := p.random.Perm(len(p.nodes))
	p.freeze(all...)
	logsBefore := make([]raftLogs, len(p.nodes))
	for node, d := range p.disks {
		logsBefore[node] = readRaftLogs(p.t, p.dataDir(node))
		d.cutPower(p.t)
	}
	p.restorePower(all...)
	stopClients()
	p.ledger.clients.Wait()
	p.ledger.cutCount++

	if p.ledger.cutCount == 1 { // The backups take as long as a cut, and the first prelude is random.
		p.checkBackups()
	}
	p.checkReplicas(logsBefore)
	if p.t.Failed() {
		p.t.FailNow() // A start would change the evidence.
	}
	p.restart(p.t, all...)
	p.waitForLeaders(0)
}

// freeze stops the processes of the nodes, and waits until they no longer change their files.
func (p *powerCutTest) freeze(nodes ...int) {
	for _, node := range nodes {
		p.signal(node, syscall.SIGSTOP)
	}
	for _, node := range nodes {
		var status syscall.WaitStatus
		_, err := syscall.Wait4(p.nodes[node].PID(), &status, syscall.WUNTRACED, nil)
		must(p.t, err)
	}
}

// waitForLeaders waits until each queue confirms a message that is sent to the given node.
func (p *powerCutTest) waitForLeaders(node int) {
	p.waitUntil(func() error { return p.ledger.sendToEachQueue(p.nodes[node].TCPAddr) })
}

// runClients starts clients on the given addresses, and returns when they have some hundred receipts.
func (p *powerCutTest) runClients(ctx context.Context, addresses ...string) {
	count, _ := p.ledger.progress()
	wantCount := count + 300 + p.random.IntN(700)
	p.ledger.startClients(ctx, addresses, smallBodySize)
	p.waitUntil(func() error {
		if count, _ := p.ledger.progress(); count < wantCount {
			return fmt.Errorf("got %d receipts, want %d", count, wantCount)
		}
		return nil
	})
}

// fillJournals sends enough to fill a journal three to four times.
func (p *powerCutTest) fillJournals(ctx context.Context, _ int) {
	_, size := p.ledger.progress()
	wantSize := size + 3*journalBytes + p.random.IntN(journalBytes)
	p.ledger.startClients(ctx, p.cluster.addresses("tcp"), largeBodySize)
	p.waitUntil(func() error {
		if _, size := p.ledger.progress(); size < wantSize {
			return fmt.Errorf("got receipts for %d bytes, want %d", size, wantSize)
		}
		return nil
	})
}

// cutOneNode returns while a node catches up after its own power cut.
func (p *powerCutTest) cutOneNode(ctx context.Context, node int) {
	p.runClients(ctx, p.cluster.addresses("tcp")...)
	p.disks[node].writeBack(p.t, 0.3)
	p.cutPower(node)
	p.restorePower(node)
	p.waitForLeaders(p.after(node, 1))
	must(p.t, p.nodes[node].Restart())
	p.sleep(0, 2*time.Second)
}

// pauseLeader pauses a node until the others have replaced it as the leader. It then has to truncate the entries that
// it had not sent yet, while the load continues.
func (p *powerCutTest) pauseLeader(ctx context.Context, node int) {
	p.makeLeader(node)
	p.runClients(ctx, p.cluster.addresses("tcp")...)
	func() {
		p.freeze(node)
		defer p.signal(node, syscall.SIGCONT)
		p.waitForLeaders(p.after(node, 1))
	}()
	p.sleep(100*time.Millisecond, 2*time.Second)
}

// isolateLeader makes a node truncate many logs, and then stay idle. Its journal still has the removed entries, and
// they reach further into the files than their replacements.
func (p *powerCutTest) isolateLeader(ctx context.Context, node int) {
	p.makeLeader(node)
	ctx, stopClients := context.WithCancel(ctx)
	defer stopClients()
	p.runClients(ctx, p.nodes[node].TCPAddr)
	p.changeLinks(node, (*faultproxy.Proxy).DisconnectAndPause)
	p.waitForLeaders(p.after(node, 1))
	stopClients()
	isolatedLogs := p.readLogsOfRunningNode(node)
	p.changeLinks(node, (*faultproxy.Proxy).Restore)
	p.waitUntil(func() error {
		if p.readLogsOfRunningNode(node).countTruncated(isolatedLogs) == 0 {
			return errors.New("the former leader has truncated no log")
		}
		return nil
	})
	p.waitUntilHealthy()
	p.logf("%s has truncated %d logs", p.nodeName(node), p.readLogsOfRunningNode(node).countTruncated(isolatedLogs))
}

func (p *powerCutTest) readLogsOfRunningNode(node int) raftLogs {
	p.freeze(node)
	defer p.signal(node, syscall.SIGCONT)
	return readRaftLogs(p.t, p.dataDir(node))
}

// restartCleanly restarts one node after another, which makes each save snapshots and compact its logs.
func (p *powerCutTest) restartCleanly(ctx context.Context, first int) {
	loadCtx, stopClients := context.WithCancel(ctx)
	defer stopClients()
	p.runClients(loadCtx, p.cluster.addresses("tcp")...)
	for i := range p.nodes {
		node := p.after(first, i)
		must(p.t, p.nodes[node].Stop())
		p.restart(p.t, node)
	}
	stopClients()
	p.runClients(ctx, p.cluster.addresses("tcp")...)
}

// checkReplicas lets each node replay its journals, and then examines its files.
func (p *powerCutTest) checkReplicas(logsBefore []raftLogs) {
	logs := make([]raftLogs, len(p.nodes))
	copyCounts := map[string]int{} // by message ID
	for node := range p.nodes {
		p.replayJournals(node)
		logs[node] = readRaftLogs(p.t, p.dataDir(node))
		if err := logs[node].checkSurvival(logsBefore[node]); err != nil {
			p.t.Errorf("the Raft logs of %s are wrong:\n%v", p.nodeName(node), err)
		}
		for other := range node {
			if err := logs[node].checkAgreement(logs[other]); err != nil {
				p.t.Errorf("%s and %s disagree: %v", p.nodeName(node), p.nodeName(other), err)
			}
		}
		for id := range p.findStoredIDs(node, logs[node]) {
			copyCounts[id]++
		}
	}
	p.checkMajority("nodes", copyCounts)
}

// checkBackups examines a backup of each node's data directory. A prelude can leave one node catching up.
func (p *powerCutTest) checkBackups() {
	copyCounts := map[string]int{} // by message ID
	hasRefused := false
	for node, server := range p.nodes {
		path := filepath.Join(p.t.TempDir(), "backup.zip")
		out, err := server.Command("backup", path, "--data-dir", p.dataDir(node))
		if !hasRefused && strings.Contains(out, "had yet to copy") {
			hasRefused = true
			p.logf("%s was catching up", p.nodeName(node))
			out, err = server.Command("backup", path, "--data-dir", p.dataDir(node), "--cluster-allow-damaged-data")
		}
		if err != nil {
			p.t.Fatalf("the backup of %s has failed: %v, %s", p.nodeName(node), err, out)
		}
		file, err := zip.OpenReader(path)
		must(p.t, err)
		ids := map[string]bool{}
		for _, entry := range file.File {
			snapshot, err := entry.Open()
			must(p.t, err)
			data, _ := io.ReadAll(s2.NewReader(snapshot)) // The manifest is no snapshot, and has no messages.
			addIDs(ids, data)
		}
		must(p.t, errors.Join(file.Close(), os.Remove(path)))
		for id := range ids {
			copyCounts[id]++
		}
	}
	p.checkMajority("backups", copyCounts)
}

// checkMajority checks that most of the nodes or their backups have each message that the cluster owes.
func (p *powerCutTest) checkMajority(holders string, copyCounts map[string]int) {
	var endangered []string
	owed := p.ledger.owedIDs()
	for _, id := range owed {
		if copyCounts[id] <= len(p.nodes)/2 {
			endangered = append(endangered, id)
		}
	}
	if len(endangered) > 0 {
		p.t.Errorf("%d of %d receipted messages are not on a majority of the %s, such as %s with %d copies",
			len(endangered), len(owed), holders, endangered[0], copyCounts[endangered[0]])
	}
}

// replayJournals starts a node while its cluster port is in use. The node notices that after it has replayed its
// journals, and exits before its NATS server can repair anything.
func (p *powerCutTest) replayJournals(node int) {
	listener, err := net.Listen("tcp", p.flag(node, "--cluster-listen"))
	must(p.t, err)
	defer listener.Close()
	logSize := len(p.nodes[node].Log())
	err = p.nodes[node].Restart()
	if output := p.nodes[node].Log()[logSize:]; err == nil || !strings.Contains(output, "address already in use") {
		p.t.Fatalf("%s did not exit because of its port:\n%s", p.nodeName(node), output)
	}
}

// findStoredIDs returns the IDs of the messages that a node has in a Raft entry or in a stream.
func (p *powerCutTest) findStoredIDs(node int, logs raftLogs) map[string]bool {
	ids := map[string]bool{}
	for _, log := range logs {
		for _, entry := range log.entries {
			addIDs(ids, entry)
		}
	}
	for _, path := range glob(p.t, natstest.StreamDir(p.dataDir(node), "*"), "msgs/*.blk") {
		block, err := os.ReadFile(path)
		must(p.t, err)
		addIDs(ids, block)
	}
	return ids
}

// addIDs adds the message IDs that occur in data.
func addIDs(ids map[string]bool, data []byte) {
	for {
		start := bytes.Index(data, []byte(idPrefix))
		if start < 0 || start+idBytes > len(data) {
			return
		}
		ids[string(data[start:start+idBytes])] = true
		data = data[start+len(idPrefix):]
	}
}

// drainAndJudge compares the backlogs of the replicas, empties the queues, and checks the ledger.
func (p *powerCutTest) drainAndJudge() {
	p.waitUntilHealthy()
	_, js := natstest.Connect(p.t, p.nodes[0].NATSURL)
	rig.WaitForRedo(p.t, js)
	p.logf("comparing the replicas")
	p.compareReplicas()

	p.logf("draining the queues")
	ctx, stopClients := context.WithCancel(p.t.Context())
	defer stopClients()
	for queue := range ledgerQueueCount {
		p.ledger.startReceiver(ctx, p.nodes[queue%len(p.nodes)].TCPAddr, queue)
	}
	p.waitUntil(func() error {
		return p.withJetStream(0, func(js jetstream.JetStream) error { return checkBacklogCount(js, 0) })
	})
	stopClients()
	p.ledger.clients.Wait()
	p.check(p.ledger.checkPromises())
	p.logf("%s", p.ledger.summary())
}
