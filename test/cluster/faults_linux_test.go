package cluster_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// fault is one kind of failure. Its function breaks something, calls createDuringFault, and repairs the damage as a
// service manager or the high-availability guide would.
type fault struct {
	name string
	// row is the first cell of the row that describes the fault in the guide's table, or empty.
	row string
	run func(s *scenario, node int)
	// only has the deployments in which the fault can happen. 0 means all.
	only       deployment
	needsDisks bool
	// keepsClients means that no node may close a connection because of the fault.
	keepsClients bool
	// rejectsSends means that even a single node sends ERROR frames.
	rejectsSends bool
}

var faults = []fault{
	{name: "stop", row: "A node stops normally.", run: (*scenario).stop},
	{name: "kill", row: "A node crashes.", run: (*scenario).kill, only: embeddedCluster | single},
	{name: "kill-and-start", row: "A node crashes.", run: (*scenario).killAndStart},
	{name: "pause", row: "A node hangs.", run: (*scenario).pause},
	{name: "power-cut", row: "A node loses power.", run: (*scenario).powerCut, needsDisks: true},
	{name: "nearly-full-disk", row: "The disk of a node is nearly full.", run: (*scenario).nearlyFullDisk, needsDisks: true},
	{name: "full-disk", row: "Another program fills the disk completely.", run: (*scenario).fullDisk, needsDisks: true},
	{name: "frozen-disk", row: "The disk of a node hangs.", run: (*scenario).frozenDisk, only: embeddedCluster, needsDisks: true},
	{name: "rolling-restart", row: "A node stops normally.", run: (*scenario).rollingRestart, only: embeddedCluster},
	{name: "kill-two", row: "Two nodes are down.", run: (*scenario).killTwo, only: embeddedCluster},
	{name: "kill-all", row: "All nodes crash or lose power.", run: (*scenario).killAll, only: embeddedCluster},
	{name: "partition", row: "A node is cut off from the other two.", run: (*scenario).partition, only: embeddedCluster},
	{name: "moved-leaders", row: "A queue gets another leader.", run: (*scenario).movedLeaders, only: embeddedCluster},
	{name: "empty-store", row: "A node loses its disk.", run: (*scenario).emptyStore, only: embeddedCluster},
	{name: "damaged-store", row: "A file of a node is damaged.", run: (*scenario).damagedStore, only: embeddedCluster},
	{name: "broken-link", row: "Only the link between two nodes is broken.", run: (*scenario).brokenLink, only: embeddedCluster},
	{name: "delayed-links", run: (*scenario).delayedLinks, only: embeddedCluster | externalServer},
	{name: "flapping-links", run: (*scenario).flappingLinks, only: embeddedCluster},
	{name: "kill-while-leaders-move", run: (*scenario).killWhileLeadersMove, only: embeddedCluster},
	{name: "power-cut-all", row: "All nodes crash or lose power.", run: (*scenario).powerCutAll, only: embeddedCluster, needsDisks: true},
	{name: "power-cut-between-partitions", row: "A node loses power.", run: (*scenario).powerCutBetweenPartitions, only: embeddedCluster, needsDisks: true},
	{name: "full-durable-store", run: (*scenario).fullDurableStore, only: embeddedCluster | singleFsync, rejectsSends: true},
	{name: "pinned-durable-store", run: (*scenario).pinnedDurableStore, only: embeddedCluster | single, rejectsSends: true},
	{name: "kill-each", run: (*scenario).killEach, only: external},
	{name: "stop-nats", run: (*scenario).stopNATS, only: external, keepsClients: true},
	{name: "kill-nats", run: (*scenario).killNATS, only: external, keepsClients: true},
	{name: "kill-queue-leader", run: (*scenario).killQueueLeader, only: externalCluster, keepsClients: true},
	{name: "kill-consumer-leader", run: (*scenario).killConsumerLeader, only: externalCluster, keepsClients: true},
	{name: "kill-topic-leader", run: (*scenario).killTopicLeader, only: externalCluster, keepsClients: true},
	{name: "kill-session-leader", run: (*scenario).killSessionLeader, only: externalCluster, keepsClients: true},
	{name: "kill-redo-leader", run: (*scenario).killRedoLeader, only: externalCluster, keepsClients: true},
	{name: "kill-all-nats", run: (*scenario).killAllNATS, only: externalCluster},
	{name: "cut-nats-link", run: (*scenario).cutNATSLink, only: externalServer, keepsClients: true},
	{name: "pause-nats-link", run: (*scenario).pauseNATSLink, only: externalServer, keepsClients: true},
}

// TestTableOfFaults checks that TestFaults causes each failure in the table of the high-availability guide.
func TestTableOfFaults(t *testing.T) {
	_, table, _ := strings.Cut(readGuide(t, "high-availability.md"), "| Failure | What happens | What you must do |\n|---|---|---|\n")
	table, _, _ = strings.Cut(table, "\n\n")
	for line := range strings.SplitSeq(table, "\n") {
		if !slices.ContainsFunc(faults, func(f fault) bool { return strings.HasPrefix(line, "| "+f.row+" |") }) {
			t.Errorf("no fault backs the row %q", line)
		}
	}
}

// continueWithoutNode lets the load run while a node is out. The other nodes must confirm messages. With external NATS,
// it also waits until they dispatch new messages.
func (s *scenario) continueWithoutNode() {
	s.createDuringFault()
	if len(s.nodes) > 1 {
		s.waitForReceipts()
	}
	if s.is(external) {
		s.waitForDeliveries("priorities")
	}
	s.sleep(time.Second, 4*time.Second)
}

func (s *scenario) stop(node int) {
	must(s.t, s.nodes[node].Stop())
	s.continueWithoutNode()
	s.restart(s.t, node)
}

func (s *scenario) kill(node int) {
	s.nodes[node].Kill()
	s.continueWithoutNode()
	s.restart(s.t, node)
}

// killAndStart starts the node again before the others have taken over.
func (s *scenario) killAndStart(node int) {
	s.nodes[node].Kill()
	s.createDuringFault()
	s.restart(s.t, node)
}

// rollingRestart follows the guide's steps for an upgrade.
func (s *scenario) rollingRestart(first int) {
	s.createDuringFault()
	for i := range s.nodes {
		node := s.after(first, i)
		s.waitUntilHealthy()
		must(s.t, s.nodes[node].Stop())
		s.restart(s.t, node)
	}
}

// killTwo leaves one node without a majority. The cluster must recover as soon as two nodes are running.
func (s *scenario) killTwo(survivor int) {
	idleClient := rig.Connect(s.t, s.nodes[survivor].TCPAddr)
	s.nodes[s.after(survivor, 1)].Kill()
	s.sleep(0, 2*time.Second)
	s.nodes[s.after(survivor, 2)].Kill()
	expectNoMajority(s.t, s.nodes[survivor], idleClient)
	s.sleep(0, 20*time.Second) // Sometimes all pending requests time out.
	s.restart(s.t, s.after(survivor, 1))
	s.continueWithoutNode()
	s.restart(s.t, s.after(survivor, 2))
}

func (s *scenario) killAll(last int) {
	for _, node := range s.nodes {
		node.Kill()
	}
	s.restart(s.t, s.after(last, 1), s.after(last, 2))
	s.continueWithoutNode()
	s.restart(s.t, last)
}

// pause stops the process, sometimes for longer than JetStream waits for an ack.
func (s *scenario) pause(node int) {
	s.signal(node, syscall.SIGSTOP)
	defer s.signal(node, syscall.SIGCONT)
	if s.is(external) {
		s.continueWithoutNode()
		s.sleep(0, 30*time.Second)
		return
	}
	s.createDuringFault()
	s.sleep(2*time.Second, 40*time.Second)
}

func (s *scenario) signal(node int, signal syscall.Signal) {
	must(s.t, syscall.Kill(s.nodes[node].PID(), signal))
}

// partition cuts a node off from the others. The node must disconnect its clients, and rejoin when the network returns.
func (s *scenario) partition(node int) {
	idleClient := rig.Connect(s.t, s.nodes[node].TCPAddr)
	if s.random.IntN(2) == 0 {
		s.changeLinks(node, (*faultproxy.Proxy).Pause)
	} else {
		s.changeLinks(node, (*faultproxy.Proxy).DisconnectAndPause)
	}
	expectNoMajority(s.t, s.nodes[node], idleClient)
	s.continueWithoutNode()
	s.changeLinks(node, (*faultproxy.Proxy).Restore)
}

// movedLeaders gives each stream and each consumer a random leader, several times.
func (s *scenario) movedLeaders(node int) {
	s.createDuringFault()
	for range 3 {
		_ = s.withJetStream(node, func(js jetstream.JetStream) error {
			return moveLeaders(js, func() string { return s.nodeName(s.random.IntN(len(s.nodes))) })
		})
		s.sleep(0, 2*time.Second)
	}
}

// brokenLink separates two nodes that can both still reach the third.
func (s *scenario) brokenLink(node int) {
	s.changeLink(node, s.after(node, 1), (*faultproxy.Proxy).Disconnect)
	s.createDuringFault()
	s.sleep(8*time.Second, 16*time.Second)
	s.changeLink(node, s.after(node, 1), (*faultproxy.Proxy).Restore)
}

// flappingLinks cuts off one node after another, for about as long as an election takes.
func (s *scenario) flappingLinks(int) {
	changes := []func(*faultproxy.Proxy){(*faultproxy.Proxy).Pause, (*faultproxy.Proxy).Disconnect}
	for round := range 6 {
		node := s.random.IntN(len(s.nodes))
		s.changeLinks(node, changes[s.random.IntN(len(changes))])
		if round == 1 {
			s.createDuringFault()
		}
		s.sleep(0, 3*time.Second)
		s.changeLinks(node, (*faultproxy.Proxy).Restore)
		s.sleep(0, 2*time.Second)
	}
}

// killWhileLeadersMove kills the node to which the leaders are moving.
func (s *scenario) killWhileLeadersMove(node int) {
	s.createDuringFault()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.withJetStream(node, func(js jetstream.JetStream) error {
			return moveLeaders(js, func() string { return s.nodeName(node) })
		})
	}()
	s.sleep(20*time.Millisecond, 300*time.Millisecond)
	s.nodes[node].Kill()
	<-done
	s.restart(s.t, node)
}

// emptyStore replaces a node. The guide asks for a healthy cluster before and after that.
func (s *scenario) emptyStore(node int) {
	s.waitUntilHealthy()
	s.nodes[node].Kill()
	s.eraseDisk(s.t, node)
	s.createDuringFault()
	s.sleep(0, 8*time.Second)
	s.restart(s.t, node)
	s.waitUntilHealthy()
}

// damagedStore damages the first file of a queue with a backlog. The node must refuse to start until its data is
// erased.
func (s *scenario) damagedStore(node int) {
	s.waitUntilHealthy()
	isKilled := s.random.IntN(2) == 0
	if isKilled {
		s.nodes[node].Kill()
	} else {
		must(s.t, s.nodes[node].Stop())
	}
	s.createDuringFault()
	// The numbers do not start at 1 on a node that has copied the queue from the others.
	blocks, err := filepath.Glob(filepath.Join(natstest.StreamDir(s.dataDir(node), rig.QueueStream("@hr.backlog")), "msgs", "*.blk"))
	if len(blocks) == 0 {
		s.t.Fatalf("the backlog has no files (%v)", err)
	}
	file := slices.MinFunc(blocks, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	data, err := os.ReadFile(file)
	must(s.t, err)
	// A truncation looks like an interrupted write if it is in the newest file, or after the last Raft snapshot of a
	// killed node. The node then starts and repairs the file: see TestCrashWithRepairableDamage in test/external.
	if position := s.random.IntN(len(data) / 2); len(blocks) > 1 && !isKilled && s.random.IntN(2) == 0 {
		data = data[:position]
	} else {
		data[position] ^= 1 << s.random.IntN(8)
	}
	must(s.t, os.WriteFile(file, data, 0o600))
	logSize := len(s.nodes[node].Log())
	if err := s.nodes[node].Restart(); err == nil {
		s.t.Errorf("%s started with a damaged file", s.nodeName(node))
		return
	} else if output := s.nodes[node].Log()[logSize:]; !strings.Contains(output, "damaged") {
		s.t.Fatalf("the node did not start, and does not mention the damaged file:\n%s", output)
	}
	s.eraseDisk(s.t, node)
	s.restart(s.t, node)
	s.waitUntilHealthy()
}

// cutPower stops a node without closing its connections, and discards what it has not synced.
func (s *scenario) cutPower(nodes ...int) {
	for _, node := range nodes {
		s.signal(node, syscall.SIGSTOP)
	}
	for _, node := range nodes {
		// A signal takes a moment, and the node must not see its disk fail.
		var status syscall.WaitStatus
		_, err := syscall.Wait4(s.nodes[node].PID(), &status, syscall.WUNTRACED, nil)
		must(s.t, err)
		s.disks[node].cutPower(s.t)
	}
}

func (s *scenario) restorePower(nodes ...int) {
	for _, node := range nodes {
		s.nodes[node].Kill()
		s.disks[node].restorePower(s.t)
	}
}

func (s *scenario) powerCut(node int) {
	s.cutPower(node)
	s.continueWithoutNode()
	if s.isSingleNode {
		s.recordPowerCut()
	}
	s.restorePower(node)
	s.restart(s.t, node)
}

func (s *scenario) powerCutAll(int) {
	s.cutPower(0, 1, 2)
	s.createDuringFault()
	s.restorePower(0, 1, 2)
	s.restart(s.t, 0, 1, 2)
}

// powerCutBetweenPartitions lets only the leader and one follower confirm some messages. The follower loses power, and
// must then form a majority with the node that has missed those messages.
func (s *scenario) powerCutBetweenPartitions(leader int) {
	follower, outsider := s.after(leader, 1), s.after(leader, 2)
	s.waitUntilHealthy()
	s.makeLeader(leader)
	s.waitForReceipts()
	s.changeLinks(outsider, (*faultproxy.Proxy).DisconnectAndPause)
	s.sleep(time.Second, 2*time.Second)
	s.cutPower(follower)
	s.changeLinks(outsider, (*faultproxy.Proxy).Restore)
	s.changeLinks(leader, (*faultproxy.Proxy).DisconnectAndPause)
	s.restorePower(follower)
	s.restart(s.t, follower)
	s.continueWithoutNode()
	s.changeLinks(leader, (*faultproxy.Proxy).Restore)
}

// nearlyFullDisk leaves less space than natstomp reserves. Every node must reject messages, and none may stop.
func (s *scenario) nearlyFullDisk(node int) {
	s.disks[node].fill(s.t, 30<<20)
	s.createDuringFault()
	for _, server := range s.nodes {
		s.waitUntil(func() error { return checkSendIsRejected(server) })
	}
	s.sleep(time.Second, 8*time.Second)
	s.disks[node].free(s.t)
}

func checkSendIsRejected(node *testserver.Server) error {
	conn, err := rig.Open(node.TCPAddr)
	if err != nil {
		return err
	}
	defer conn.Close()
	const want = "messages cannot be stored"
	if err = conn.Confirm(rig.Send("/topic-store/probe", "x"), time.Second); err == nil || !strings.Contains(err.Error(), want) {
		return fmt.Errorf("a SEND got %v, want the ERROR %q", err, want) //nolint:errorlint // The error may be nil.
	}
	return nil
}

// fullDisk takes every byte of a disk, so that writes fail. The node may exit, and is then started again.
func (s *scenario) fullDisk(node int) {
	s.createDuringFault()
	for range 20 + s.random.IntN(100) {
		s.disks[node].fill(s.t, 0)
		time.Sleep(200 * time.Millisecond)
	}
	s.disks[node].free(s.t)
	freedAt := time.Now()
	s.waitUntil(func() error {
		if s.nodes[node].HasExited() {
			s.logf("%s has exited: %s", s.nodeName(node), s.nodes[node].LogTail(2))
			s.nodes[node].Kill()
			s.restart(s.t, node)
		}
		return errors.Join(s.checkHealthy(node), s.checkReceipts(freedAt))
	})
}
