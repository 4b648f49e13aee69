package external_test

import (
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// backupDestinations are the destinations of a backupLoad. The last two get their messages in transactions. Topics have
// a durable subscription.
var backupDestinations = []string{"/queue/plain", "/topic/news", "/topic-store/log", "/queue/left", "/queue/right"}

// backupLoad sends receipted messages, and consumes about half of them. Each body starts with its destination.
type backupLoad struct {
	hasBackupBegun, isStopped atomic.Bool
	clients                   sync.WaitGroup

	mu                        sync.Mutex
	receipted, ackSent, acked map[string]bool // guarded by mu; by body
}

func (l *backupLoad) record(set map[string]bool, bodies ...string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, body := range bodies {
		set[body] = true
	}
}

func (l *backupLoad) copyOf(set map[string]bool) map[string]bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(set)
}

func subscribeForBackup(c *rig.Client, destination string, headers ...string) {
	if !strings.HasPrefix(destination, "/queue/") {
		headers = append(headers, "durable-subscription-name", strings.ReplaceAll(destination, "/", "-"))
	}
	c.Subscribe("s", destination, append(headers, "ack", "client-individual")...)
}

func startBackupLoad(t *testing.T, nodes []*testserver.Server) *backupLoad {
	l := &backupLoad{receipted: map[string]bool{}, ackSent: map[string]bool{}, acked: map[string]bool{}}
	for i, destination := range backupDestinations {
		c := rig.Connect(t, nodes[i%len(nodes)].TCPAddr)
		subscribeForBackup(c, destination, "prefetch-count", "8")
		l.clients.Go(func() { l.consume(c) })
	}
	for i, destinations := range [][]string{backupDestinations[:1], backupDestinations[1:2], backupDestinations[2:3], backupDestinations[3:]} {
		c := rig.Connect(t, nodes[(i+1)%len(nodes)].TCPAddr)
		l.clients.Go(func() {
			for n := 0; !l.isStopped.Load(); n++ {
				if err := l.produce(c, destinations, n); err != nil {
					t.Errorf("sending to %v: %v", destinations, err)
					return
				}
			}
		})
	}
	t.Cleanup(l.stop)
	return l
}

func (l *backupLoad) stop() {
	l.isStopped.Store(true)
	l.clients.Wait()
}

func (l *backupLoad) produce(c *rig.Client, destinations []string, n int) (err error) {
	var bodies []string
	frames := []stompclient.Frame{rig.Frame("BEGIN", "transaction", "t")}
	for _, destination := range destinations {
		bodies = append(bodies, fmt.Sprint(destination, " ", n))
		frames = append(frames, rig.Send(destination, bodies[len(bodies)-1], "transaction", "t"))
	}
	frames = append(frames, rig.Frame("COMMIT", "transaction", "t"))
	if len(destinations) == 1 {
		frames = []stompclient.Frame{rig.Send(destinations[0], bodies[0])}
	}
	for i := 0; i < len(frames) && err == nil; i++ {
		err = c.Confirm(frames[i], poll.Timeout)
	}
	if err == nil {
		l.record(l.receipted, bodies...)
	}
	return err
}

// consume acks message n once message 2n+20 has been receipted. During the backup it acks slowly and at most 150
// messages, so that some of the earlier ones must be in the backup.
func (l *backupLoad) consume(c *rig.Client) {
	for acksLeft := 150; acksLeft > 0 && !l.isStopped.Load(); {
		f, err := c.Read(poll.Timeout)
		if err != nil {
			return
		}
		if f.Command == "RECEIPT" {
			l.record(l.acked, f.Get("receipt-id"))
			continue
		}
		body, destination, n := string(f.Body), "", 0
		_, _ = fmt.Sscan(body, &destination, &n)
		for isDue := false; !isDue; time.Sleep(100 * time.Microsecond) {
			if l.isStopped.Load() {
				return
			}
			l.mu.Lock()
			isDue = l.receipted[fmt.Sprint(destination, " ", 2*n+20)]
			l.mu.Unlock()
		}
		if l.hasBackupBegun.Load() {
			acksLeft--
			time.Sleep(30 * time.Millisecond)
		}
		l.record(l.ackSent, body)
		if c.Send(rig.Frame("ACK", "id", f.Get("ack"), "receipt", body)) != nil {
			return
		}
	}
}

// TestBackupUnderLoad restores a backup that was taken under load. After a restore into a cluster, the leader of the
// durable subscriptions' stream is killed at once.
func TestBackupUnderLoad(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	start := func(t *testing.T, kind string) []*testserver.Server {
		args := []string{"--queues-declare", "plain"}
		if kind == "cluster" {
			return testserver.StartCluster(t, args...)
		}
		return []*testserver.Server{testserver.Start(t, args...)}
	}
	for _, direction := range []string{"node to cluster", "cluster to cluster", "cluster to node"} {
		t.Run(direction, func(t *testing.T) {
			from, to, _ := strings.Cut(direction, " to ")
			path := filepath.Join(t.TempDir(), "backup.zip")
			run := func(s *testserver.Server, command string) {
				startedAt := time.Now()
				out, err := s.Command(command, path, "--admin-url", "http://"+s.AdminAddr)
				if err != nil {
					t.Fatalf("%s: %v: %s", command, err, out)
				}
				t.Logf("%s (%v)", strings.TrimSpace(out), time.Since(startedAt).Round(time.Millisecond))
			}
			source := start(t, from)
			load := startBackupLoad(t, source)
			poll.True(t, "the load has run for a while", func() bool {
				acked := load.copyOf(load.acked)
				return !slices.ContainsFunc(backupDestinations, func(destination string) bool { return !acked[destination+" 200"] })
			})
			load.hasBackupBegun.Store(true)
			receipted, acked := load.copyOf(load.receipted), load.copyOf(load.acked)
			run(source[len(source)-1], "backup")
			load.stop()
			for _, s := range source {
				s.Kill()
			}

			target := start(t, to)
			run(target[0], "restore")
			if len(target) > 1 {
				target = checkReplicasAndKillLeader(t, target)
				out, err := target[0].Command("restore", path, "--replace", "--admin-url", "http://"+target[0].AdminAddr)
				if err == nil || !strings.Contains(out, "a restore needs all 3 nodes") {
					t.Fatalf("restore with a node down: got %v: %s", err, out)
				}
			}
			restored := readRestored(t, target)
			requiredCount := 0
			for body := range receipted {
				if !load.ackSent[body] {
					if requiredCount++; restored[body] == 0 {
						t.Fatalf("%q is missing", body)
					}
				}
			}
			for body, count := range restored {
				if acked[body] || count > 1 {
					t.Fatalf("got %q %d times; it was acked before the backup: %v", body, count, acked[body])
				}
			}
			if t.Logf("%d messages were required, and %d acked ones are absent", requiredCount, len(acked)); requiredCount == 0 {
				t.Error("the consumers took all messages")
			}
		})
	}
}

// checkReplicasAndKillLeader checks that all streams and consumers have three replicas. It then kills the leader of
// DURABLE_TOPICS, and returns the other nodes.
func checkReplicasAndKillLeader(t *testing.T, nodes []*testserver.Server) []*testserver.Server {
	nc, js := natstest.Connect(t, nodes[0].NATSURL)
	defer nc.Close()
	var stream jetstream.Stream
	for _, name := range []string{"natstomp_redo", rig.QueueStream("plain"), rig.QueueStream("left"), "STORE", "DURABLE_TOPICS"} {
		var err error
		if stream, err = js.Stream(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		if info := stream.CachedInfo(); info.Config.Replicas != 3 || len(info.Cluster.Replicas) != 2 {
			t.Errorf("stream %s has the replicas %+v", name, info.Cluster)
		}
		for info := range stream.ListConsumers(t.Context()).Info() {
			if len(info.Cluster.Replicas) != 2 {
				t.Errorf("consumer %s of stream %s has the replicas %+v", info.Name, name, info.Cluster)
			}
			if info.NumAckPending > 0 { // A new leader would deliver these messages only after the ack wait.
				t.Errorf("consumer %s of stream %s has %d unacked messages", info.Name, name, info.NumAckPending)
			}
		}
	}
	leader := slices.Index([]string{"node-1", "node-2", "node-3"}, stream.CachedInfo().Cluster.Leader)
	nodes[leader].Kill()
	nodes = slices.Delete(nodes, leader, leader+1)
	_, js = connectNative(t, nodes[0].NATSURL)
	poll.Until(t, func() error { return checkLeaders(t, js, stream.CachedInfo().Cluster.Leader) })
	return nodes
}

// checkLeaders returns nil once each stream and consumer of a backupLoad has a leader other than killedNode.
func checkLeaders(t *testing.T, js jetstream.JetStream, killedNode string) error {
	for _, name := range []string{rig.QueueStream("plain"), rig.QueueStream("left"), rig.QueueStream("right"), "STORE", "DURABLE_TOPICS"} {
		stream, err := js.Stream(t.Context(), name)
		if err != nil {
			return err
		}
		leaders := []string{stream.CachedInfo().Cluster.Leader}
		for info := range stream.ListConsumers(t.Context()).Info() {
			leaders = append(leaders, info.Cluster.Leader)
		}
		if len(leaders) != 2 || slices.Contains(leaders, "") || slices.Contains(leaders, killedNode) {
			return fmt.Errorf("stream %s and its consumer have the leaders %q", name, leaders)
		}
	}
	return nil
}

// readRestored consumes all destinations of a backupLoad, and returns how often each body arrived.
func readRestored(t *testing.T, nodes []*testserver.Server) map[string]int {
	testserver.WaitUntilReady(t, nodes...)
	counts := map[string]int{}
	for i, destination := range backupDestinations {
		c := rig.Connect(t, nodes[i%len(nodes)].TCPAddr)
		c.SendFrameWithReceipt(rig.Send(destination, "end"))
		subscribeForBackup(c, destination)
		for f := c.ExpectFrame("MESSAGE"); string(f.Body) != "end"; f = c.ExpectFrame("MESSAGE") {
			if counts[string(f.Body)]++; f.Get("redelivered") != "true" {
				t.Fatalf("not flagged as redelivered: %s", f)
			}
			c.SendCommand("ACK", "id", f.Get("ack"))
		}
	}
	return counts
}

// TestBackupOfSubscriptions backs up a cluster in which a crashed node holds the consumer of a replay. The durable
// subscriptions have never acked a message, so JetStream does not report where they started.
func TestBackupOfSubscriptions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const topic = "/topic-store/log"
	nodes := testserver.StartCluster(t)
	c := rig.Connect(t, nodes[0].TCPAddr)
	subscribeForBackup(c, "/topic/news")
	c.SendWithReceipt("DISCONNECT")
	c = rig.Connect(t, nodes[0].TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/topic/news", "undelivered"))
	c.SendFrameWithReceipt(rig.Send(topic, "before the subscription"))
	subscribeForBackup(c, topic)
	c.Publish(topic, "unacked")
	c.ExpectMessage("unacked")

	// The replay's client must be on the crashed node too. Another node would replace the consumer.
	nc, js := natstest.Connect(t, nodes[0].NATSURL)
	stream, err := js.Stream(t.Context(), "STORE")
	if err != nil {
		t.Fatal(err)
	}
	poll.True(t, "node-1 holds the consumer of a replay", func() bool {
		c.Subscribe(rand.Text(), topic)
		isHolder := false
		for info := range stream.ListConsumers(t.Context()).Info() {
			isHolder = isHolder || info.Config.Durable == "" && info.Cluster.Leader == "node-1"
		}
		return isHolder
	})
	nc.Close()
	nodes[0].Kill()
	source := nodes[1]
	waitForCommand(t, source, "cluster status", false, "has a quorum: 2 of 3")
	path := filepath.Join(t.TempDir(), "backup.zip")
	if out, err := runAdminCommand(source, "backup", path); err != nil {
		t.Fatalf("backup: %v: %s", err, out)
	}
	for _, s := range nodes[1:] {
		s.Kill()
	}
	target := testserver.StartCluster(t)[0]
	if out, err := runAdminCommand(target, "restore", path); err != nil {
		t.Fatalf("restore: %v: %s", err, out)
	}
	for destination, want := range map[string]string{topic: "unacked", "/topic/news": "undelivered"} {
		c = rig.Connect(t, target.TCPAddr)
		subscribeForBackup(c, destination)
		c.ExpectMessage(want)
	}
}
