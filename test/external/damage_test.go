package external_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// ordersCount messages of 10 KB fill two blocks.
const ordersCount = 1000

func fillOrders(t *testing.T, srv *testserver.Server, count int) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	for range count {
		c.SendFrame(rig.Send("/queue/orders", strings.Repeat("x", 10_000)))
	}
	c.SendWithReceipt("DISCONNECT")
}

// ordersPath returns the path of a file of the queue "orders".
func ordersPath(srv *testserver.Server, name string) string {
	return filepath.Join(natstest.StreamDir(srv.StoreDir(), rig.QueueStream("orders")), name)
}

// editFiles changes the files that match a pattern, and returns a function that restores them.
func editFiles(t *testing.T, pattern string, edit func([]byte) []byte) (restore func()) {
	t.Helper()
	paths, err := filepath.Glob(pattern)
	originals := make([][]byte, len(paths))
	for i, path := range paths {
		var readErr error
		originals[i], readErr = os.ReadFile(path)
		err = errors.Join(err, readErr, os.WriteFile(path, edit(append([]byte{}, originals[i]...)), 0o600))
	}
	if err != nil || len(paths) == 0 {
		t.Fatalf("editing %d files for %s: %v", len(paths), pattern, err)
	}
	return func() {
		for i, path := range paths {
			if err := os.WriteFile(path, originals[i], 0o600); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func cutInHalf(data []byte) []byte { return data[:len(data)/2+1] }

func cutToNothing([]byte) []byte { return nil }

func flipBit(data []byte) []byte {
	if len(data) > 0 {
		data[len(data)/2+1] ^= 1
	}
	return data
}

// expectAllOrders makes a node the leader of the queue "orders", and checks that it can read every message.
func expectAllOrders(t *testing.T, srv *testserver.Server, name string) {
	t.Helper()
	expectOrders(t, srv, name, 1, ordersCount)
}

func expectOrders(t *testing.T, srv *testserver.Server, name string, firstSeq, lastSeq uint64) {
	t.Helper()
	waitForCommand(t, srv, "cluster status", true)
	nc, js := connectNative(t, srv.NATSURL)
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), rig.QueueStream("orders"))
		if err != nil {
			return err
		}
		if leader := s.CachedInfo().Cluster.Leader; leader != name {
			_, err := nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+rig.QueueStream("orders"),
				fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, name), nats.DefaultTimeout)
			return errors.Join(err, fmt.Errorf("the leader is %q", leader))
		}
		s.CachedInfo().Config.AllowDirect = false // Any replica may answer a Direct Get.
		for seq := firstSeq; seq <= lastSeq && err == nil; seq++ {
			_, err = s.GetMsg(t.Context(), seq)
		}
		return err
	})
}

// TestSingleNodeReportsDamage checks that a single node starts with a damaged file, and names the queue.
func TestSingleNodeReportsDamage(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	rig.Connect(t, srv.TCPAddr).PublishWithReceipt("/queue/orders", strings.Repeat("x", 1000))
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	editFiles(t, ordersPath(srv, "msgs/1.blk"), flipBit)
	restartNodes(t, srv)
	srv.WaitForLog(t, "1.blk of queue orders is damaged")
	waitForCommand(t, srv, "status", false, "warning .*1.blk of queue orders is damaged")
	series := `natstomp_damaged_files{queue="orders",stream="` + rig.QueueStream("orders") + `"}`
	if got := rig.Metric(t, srv.AdminAddr, series); got != "1" {
		t.Errorf("%s: got %s, want 1", series, got)
	}
}

// TestFaultsDamagedNodeRefusesToStart damages the files of a stopped node in several ways, and then follows the advice.
func TestFaultsDamagedNodeRefusesToStart(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	fillOrders(t, nodes[0], ordersCount)
	victim := nodes[2]
	waitForCommand(t, victim, "cluster status", true)
	if err := victim.Stop(); err != nil {
		t.Fatal(err)
	}
	expectRefusal := func(pattern string, edit func([]byte) []byte, want string) {
		t.Helper()
		defer editFiles(t, pattern, edit)()
		oldLogLength := len(victim.Log())
		err := victim.Restart()
		if log := victim.Log()[oldLogLength:]; err == nil || !strings.Contains(log, want) || !strings.Contains(log, "with an empty one") {
			t.Fatalf("%s: got %s, want a refusal with %q", pattern, log, want)
		}
	}
	raftDir := filepath.Join(victim.StoreDir(), "jetstream", "$SYS", "_js_")
	for _, edit := range []func([]byte) []byte{flipBit, cutInHalf, cutToNothing} {
		expectRefusal(ordersPath(victim, "msgs/1.blk"), edit, "1.blk of queue orders is damaged")
		expectRefusal(ordersPath(victim, "msgs/2.blk"), edit, "2.blk of queue orders is damaged")
		expectRefusal(filepath.Join(raftDir, "S-*", "snapshots", "*"), edit, "of queue orders is damaged")
		expectRefusal(filepath.Join(raftDir, "_meta_", "snapshots", "*"), edit, "of the cluster's metadata is damaged")
	}
	restartNodes(t, victim)
	waitForCommand(t, victim, "cluster status", true)
	victim.Kill()
	expectRefusal(ordersPath(victim, "msgs/1.blk"), flipBit, "1.blk of queue orders is damaged")
	expectRefusal(ordersPath(victim, "msgs/1.blk"), cutInHalf, "1.blk of queue orders is damaged")
	expectRefusal(filepath.Join(raftDir, "S-*", "msgs", "*.blk"), flipBit, "is damaged")

	editFiles(t, ordersPath(victim, "msgs/1.blk"), cutInHalf)
	replaceData(t, victim)
	expectAllOrders(t, victim, "node-3")
}

// TestFaultsNoGoodCopyIsLeft cuts off the end of a queue on every node. With cluster.allow_damaged_data, the queue must
// elect a leader, deliver its remaining messages, and accept new ones.
func TestFaultsNoGoodCopyIsLeft(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	configFile := rig.WriteFile(t, "natstomp.yaml", "")
	nodes := testserver.StartCluster(t, "--config", configFile)
	fillOrders(t, nodes[0], 10)
	for _, n := range nodes {
		saveSnapshot(t, n)
	}
	for _, n := range nodes {
		if err := n.Stop(); err != nil {
			t.Fatal(err)
		}
		editFiles(t, ordersPath(n, "msgs/1.blk"), cutInHalf)
	}
	rig.ReplaceFile(t, configFile, "cluster: {allow_damaged_data: true}\n")
	restartNodes(t, nodes...)
	testserver.WaitUntilReady(t, nodes...)
	c := rig.Connect(t, nodes[0].TCPAddr)
	c.PublishWithReceipt("/queue/orders", "new")
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders")
	for range 5 {
		c.ExpectMessage(strings.Repeat("x", 10_000))
	}
	c.ExpectMessage("new")
}

// TestCrashWithRepairableDamage checks the kinds of damage with which a node starts after a crash, because it gets the
// data from its Raft log or from the other nodes.
func TestCrashWithRepairableDamage(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	victim := nodes[2]

	// A power cut can tear a block although the next one has survived.
	fillOrders(t, nodes[0], ordersCount/2)
	saveSnapshot(t, victim)
	fillOrders(t, victim, ordersCount/2)
	poll.Until(t, func() error { _, err := os.Stat(ordersPath(victim, "msgs/2.blk")); return err })
	victim.Kill()
	editFiles(t, ordersPath(victim, "msgs/1.blk"), func(data []byte) []byte { return data[:len(data)-25_000] })
	restartNodes(t, victim)
	expectAllOrders(t, victim, "node-3")

	raftDir := filepath.Join(victim.StoreDir(), "jetstream", "$SYS", "_js_")
	for _, c := range []struct {
		pattern string
		edit    func([]byte) []byte
	}{
		{ordersPath(victim, "msgs/2.blk"), cutInHalf},
		{ordersPath(victim, "msgs/2.blk"), cutToNothing},
		{ordersPath(victim, "msgs/index.db"), flipBit},
		{ordersPath(victim, "meta.inf"), flipBit},
		{ordersPath(victim, "obs/stomp/meta.inf"), flipBit},
		{filepath.Join(raftDir, "*", "meta.inf"), cutInHalf},
		{filepath.Join(raftDir, "*", "msgs", "*.blk"), cutInHalf},
	} {
		t.Log(c.pattern)
		saveSnapshot(t, victim)
		victim.Kill()
		editFiles(t, c.pattern, c.edit)
		restartNodes(t, victim)
		expectAllOrders(t, victim, "node-3")
	}
}

// TestCrashWithMissingFile removes a block from a crashed node, which the check at startup cannot notice. The node must
// never count as current. It must exit once two nodes contradict it, and then start only with allow_damaged_data.
func TestCrashWithMissingFile(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	configFile := rig.WriteFile(t, "natstomp.yaml", "")
	nodes := testserver.StartCluster(t, "--config", configFile)
	fillOrders(t, nodes[0], ordersCount)
	victim := nodes[2]
	saveSnapshot(t, victim)
	victim.Kill()
	if err := errors.Join(os.Remove(ordersPath(victim, "msgs/1.blk")), nodes[1].Stop()); err != nil {
		t.Fatal(err)
	}
	restartNodes(t, victim)
	testserver.WaitUntilReady(t, victim)
	waitForCommand(t, victim, "cluster status", false, "node-3 is catching up", "the replicas of queue orders differ")

	if err := victim.Stop(); err != nil { // A clean stop does not end the check.
		t.Fatal(err)
	}
	// The victim must not take part in the next election. As the leader, it would pass its gap on to the second node.
	restartNodes(t, nodes[1])
	waitForCommand(t, nodes[0], "cluster status", false, "has a quorum", `node-1 +up.* 9\.\d MiB`, `node-2 +up.* 9\.\d MiB`)
	restartNodes(t, victim)
	poll.True(t, "the node has not exited", func() bool {
		if out, err := runAdminCommand(nodes[0], "cluster", "status"); err == nil {
			t.Fatalf("the cluster counts as healthy:\n%s", out)
		}
		return victim.HasExited()
	})
	for _, step := range []func() error{victim.Stop, victim.Restart} {
		if err := step(); err == nil || !strings.Contains(victim.LogTail(3), "lacks messages of queue orders that node-1 and node-2 have") {
			t.Fatalf("got %v and the log %s", err, victim.LogTail(10))
		}
	}

	rig.ReplaceFile(t, configFile, "cluster: {allow_damaged_data: true}\n")
	restartNodes(t, victim)
	const problem = `the replicas of queue orders differ \(messages: 1000 on node-1, 1000 on node-2, \d\d\d on node-3\)`
	waitForCommand(t, nodes[0], "cluster status", false, "problem: "+problem)
	waitForCommand(t, victim, "status", false, "warning +"+problem)
	replaceData(t, victim)
	expectAllOrders(t, victim, "node-3")
}

// TestCrashAfterQueueWasEmptied leaves all nodes with the files of a power cut just after a queue became empty: the
// old blocks are deleted, and the new one has no content. A message that was confirmed after that must be delivered.
func TestCrashAfterQueueWasEmptied(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	fillOrders(t, nodes[0], 1)
	for _, n := range nodes {
		saveSnapshot(t, n)
	}
	time.Sleep(4 * time.Second) // A block that is deleted just after a snapshot counts as part of a catch-up.
	c := rig.Connect(t, nodes[0].TCPAddr)
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders")
	c.ExpectFrame("MESSAGE")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	for _, n := range nodes {
		poll.True(t, "the first block remains", func() bool { _, err := os.Stat(ordersPath(n, "msgs/1.blk")); return err != nil })
	}
	c.PublishWithReceipt("/queue/orders", "confirmed")
	for _, n := range nodes {
		n.Kill()
		editFiles(t, ordersPath(n, "msgs/*.blk"), cutToNothing)
	}
	restartNodes(t, nodes...)
	waitForCommand(t, nodes[0], "cluster status", true)
	c = rig.Connect(t, nodes[0].TCPAddr)
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/queue/orders")
	c.ExpectMessage("confirmed")
}

// TestCrashDuringCatchUp gives a replaced node the files of two power cuts, each just after it began to copy a
// queue. They resemble those of a queue that became empty, but the node must not skip the messages.
func TestCrashDuringCatchUp(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	fillOrders(t, nodes[0], 1)
	waitForCommand(t, nodes[0], "queues purge orders --yes", true)
	const count = 10
	fillOrders(t, nodes[0], count)
	saveSnapshot(t, nodes[0])
	saveSnapshot(t, nodes[1])
	victim := nodes[2]
	replaceData(t, victim)
	for range 2 {
		cutAt := time.Now()
		waitForCommand(t, victim, "cluster status", true)
		victim.Kill()
		blocks, _ := filepath.Glob(ordersPath(victim, "msgs/*.blk"))
		for _, path := range blocks {
			if err := errors.Join(os.Truncate(path, 0), os.Chtimes(path, cutAt, cutAt)); err != nil {
				t.Fatal(err)
			}
		}
		backup := []string{"backup", filepath.Join(t.TempDir(), "backup.zip"), "--data-dir", victim.StoreDir()}
		if out, err := victim.Command(backup...); err == nil || !strings.Contains(out, "of queue orders is damaged (it lacks messages") {
			t.Errorf("backup of the incomplete replica: got %v, %s", err, out)
		}
		if out, err := victim.Command(append(backup, "--cluster-allow-damaged-data")...); err != nil {
			t.Errorf("backup of the rest: got %v, %s", err, out)
		}
		time.Sleep(4 * time.Second) // The machine boots.
		restartNodes(t, victim)
	}
	expectOrders(t, victim, "node-3", 2, 1+count)
}

// TestStatusRecoversFromFailedConsumer lets one node fail to create consumers, as on a full disk. Once that node has
// restarted, no node may count as catching up.
func TestStatusRecoversFromFailedConsumer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	waitForCommand(t, nodes[0], "cluster status", true)
	victim := nodes[0]
	if out, _ := runAdminCommand(victim, "cluster", "status"); regexp.MustCompile(`node-1 +up, leader`).MatchString(out) {
		victim = nodes[1]
	}
	_, js := connectNative(t, nodes[2].NATSURL)
	s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Replicas: 3})
	if err != nil {
		t.Fatal(err)
	}
	// Files take the place of the consumers' directories. The errors must arrive after the other nodes have created the
	// consumers, and matter only for those that the cluster's leader does not lead.
	names, dir := strings.Fields("a b c d e f"), filepath.Join(natstest.StreamDir(victim.StoreDir(), "S"), "obs")
	for _, name := range names {
		poll.Until(t, func() error { return os.WriteFile(filepath.Join(dir, name), nil, 0o600) })
	}
	if err := syscall.Kill(victim.PID(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	var requests sync.WaitGroup
	for _, name := range names {
		requests.Go(func() { _, _ = s.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: name}) }) // This may time out.
	}
	requests.Wait()
	if err := syscall.Kill(victim.PID(), syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	victim.WaitForLog(t, "Consumer create failed")
	if err := errors.Join(victim.Stop(), os.RemoveAll(dir)); err != nil {
		t.Fatal(err)
	}
	restartNodes(t, victim)
	time.Sleep(3 * time.Second) // The nodes inspect their stores every 2 s.
	waitForCommand(t, victim, "cluster status", true)
}

// TestCrashTwiceWithExpiredMessages lets messages expire after a Raft snapshot. The recovery from the first crash cuts
// off the records of their deletion, so the second crash brings them back. They must expire again, or the node's
// replica would differ from the others forever.
func TestCrashTwiceWithExpiredMessages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	victim := nodes[2]
	c := rig.Connect(t, nodes[0].TCPAddr)
	c.PublishWithReceipt("/queue/orders", "first")
	for range 20 {
		c.PublishWithReceipt("/queue/orders", "x", "expiration", "10000")
	}
	c.PublishWithReceipt("/queue/orders", "last in the snapshot")
	saveSnapshot(t, victim)
	c.PublishWithReceipt("/queue/orders", "first in the Raft log")
	for _, want := range []int{3, 4, 5} {
		expectOrders(t, victim, "node-3", 1, 1)
		_, js := connectNative(t, victim.NATSURL)
		poll.Equal(t, "messages", func() (_, _ any) { return int(rig.QueueLength(t, js, "orders")), want })
		if want < 5 {
			rig.Connect(t, victim.TCPAddr).PublishWithReceipt("/queue/orders", "later")
			victim.Kill()
			editFiles(t, ordersPath(victim, "msgs/index.db"), cutToNothing) // The index of a busy stream is outdated.
			restartNodes(t, victim)
		}
	}
}

// saveSnapshot restarts a node. The clean stop saves an index and a Raft snapshot that cover all messages so far.
func saveSnapshot(t *testing.T, srv *testserver.Server) {
	t.Helper()
	waitForCommand(t, srv, "cluster status", true)
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	restartNodes(t, srv)
	waitForCommand(t, srv, "cluster status", true)
}

// replaceData starts a node with an empty data directory.
func replaceData(t *testing.T, srv *testserver.Server) {
	t.Helper()
	if err := errors.Join(srv.Stop(), os.RemoveAll(srv.StoreDir()), os.Mkdir(srv.StoreDir(), 0o700)); err != nil {
		t.Fatal(err)
	}
	restartNodes(t, srv)
}
