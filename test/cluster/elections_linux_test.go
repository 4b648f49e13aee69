package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	steadyDuration = flag.Duration("steady", 0, "how long TestNoNeedlessElections runs; 0 skips it")
	busyLoopCount  = flag.Int("busy-loops", 2, "number of processes that compete for the CPU in TestNoNeedlessElections")
	failoverCount  = flag.Int("failovers", 1, "number of failures of each kind in TestFailoverTimes")
)

// startMonitoredCluster starts three nodes that sync every write to a real disk. It also returns the addresses of
// nats-server's monitoring ports.
func startMonitoredCluster(t *testing.T) (nodes []*testserver.Server, monitorAddrs []string) {
	t.Helper()
	routes, monitorAddrs := testnet.FreeAddresses(t, 3), testnet.FreeAddresses(t, 3)
	for i, address := range routes {
		nodes = append(nodes, testserver.StartClusterNodeInDir(t, t.TempDir(), fmt.Sprint("node-", i+1), address, routes,
			"--nats-embedded-config-file", rig.WriteFile(t, "nats.conf", "http: "+monitorAddrs[i])))
	}
	testserver.WaitUntilReady(t, nodes...)
	return nodes, monitorAddrs
}

// readRaftTerms returns the highest term of each Raft group on any node. Every attempt at an election raises it.
func readRaftTerms(t *testing.T, monitorAddrs []string) map[string]uint64 {
	t.Helper()
	terms := make(map[string]uint64)
	for _, addr := range monitorAddrs {
		for name, group := range readRaftGroups(t, addr) {
			terms[name] = max(terms[name], group.Term)
		}
	}
	return terms
}

// readRaftGroups returns a node's Raft groups by name.
func readRaftGroups(t *testing.T, monitorAddr string) map[string]server.RaftzGroup {
	t.Helper()
	groups := make(map[string]server.RaftzGroup)
	for _, account := range []string{server.DEFAULT_SYSTEM_ACCOUNT, server.DEFAULT_GLOBAL_ACCOUNT} {
		var status server.RaftzStatus
		must(t, json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+monitorAddr+"/raftz?acc="+account)), &status))
		maps.Copy(groups, status[account])
	}
	return groups
}

// TestIsolatedLeaderStepsDown checks that a node without a majority does not keep leading until nats-server notices.
func TestIsolatedLeaderStepsDown(t *testing.T) {
	tier.Long(t)
	// nats-server steps down no sooner than 10 s after the last heartbeat, which can be 2 s old.
	const minServerDelay = 8 * time.Second
	nodes, monitorAddrs := startMonitoredCluster(t)
	rig.Connect(t, nodes[0].TCPAddr).PublishWithReceipt("/queue/led", "message")
	isLeading := func(monitorAddr string) bool {
		groups := slices.Collect(maps.Values(readRaftGroups(t, monitorAddr)))
		return slices.ContainsFunc(groups, func(g server.RaftzGroup) bool { return g.State == server.Leader.String() })
	}
	leader := slices.IndexFunc(monitorAddrs, isLeading)
	if leader < 0 {
		t.Fatal("no node is a leader")
	}
	nodes[(leader+1)%len(nodes)].Kill()
	isolatedAt := time.Now()
	nodes[(leader+2)%len(nodes)].Kill()
	poll.True(t, "the isolated node has stepped down", func() bool { return !isLeading(monitorAddrs[leader]) })
	if delay := time.Since(isolatedAt); delay >= minServerDelay {
		t.Errorf("the isolated node kept leading for %v", delay)
	}
}

// TestNoNeedlessElections checks that the program's short election timers replace no leader of a healthy but overloaded
// cluster. Most queues are idle, because their followers hear from the leader least often. Run it on an idle machine:
//
//	go test ./test/cluster -v -run NoNeedlessElections -steady 30m -timeout 40m
func TestNoNeedlessElections(t *testing.T) {
	if *steadyDuration == 0 {
		t.Skip("needs -steady")
	}
	const idleQueueCount = 50
	nodes, monitorAddrs := startMonitoredCluster(t)
	client := rig.Connect(t, nodes[0].TCPAddr)
	for i := range idleQueueCount {
		client.PublishWithReceipt(fmt.Sprint("/queue/idle.", i), "x")
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	var messageCount atomic.Int64
	for i, node := range nodes {
		for _, batchSize := range []int{1, 100} {
			queue := fmt.Sprintf("/queue/busy.%d.%d", i, batchSize)
			producer, consumer := rig.Connect(t, node.TCPAddr), rig.Connect(t, nodes[(i+1)%len(nodes)].TCPAddr)
			consumer.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "100")
			wg.Go(func() {
				for ; ctx.Err() == nil; messageCount.Add(int64(batchSize)) {
					if err := passBatch(producer, consumer, queue, batchSize); err != nil {
						t.Errorf("%s: %v", queue, err)
						return
					}
				}
			})
		}
	}
	terms, electionCount := readRaftTerms(t, monitorAddrs), uint64(0)
	for range *busyLoopCount {
		loop := exec.CommandContext(ctx, "sh", "-c", "while :; do :; done")
		loop.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if err := loop.Start(); err != nil {
			t.Fatal(err)
		}
		wg.Go(func() { _ = loop.Wait() }) // The error says that the loop was killed.
	}
	for start := time.Now(); time.Since(start) < *steadyDuration; {
		time.Sleep(10 * time.Second)
		for name, term := range readRaftTerms(t, monitorAddrs) {
			if previous := terms[name]; previous > 0 && term > previous {
				t.Errorf("after %v: the term of %s rose from %d to %d", time.Since(start).Round(time.Second), name, previous, term)
				electionCount += term - previous
			}
			terms[name] = term
		}
	}
	t.Logf("%d elections in %d Raft groups during %v, with %d busy loops and %d messages",
		electionCount, len(terms), *steadyDuration, *busyLoopCount, messageCount.Load())
}

// passBatch sends count messages with receipts, and then receives and acks them.
func passBatch(producer, consumer *rig.Client, queue string, count int) error {
	for range count {
		if err := producer.Send(rig.Send(queue, strings.Repeat("x", 256), "receipt", "r")); err != nil {
			return err
		}
	}
	for range count {
		_, receiptErr := producer.Expect("RECEIPT", poll.Timeout)
		m, err := consumer.Expect("MESSAGE", poll.Timeout)
		if err = errors.Join(receiptErr, err, consumer.Send(rig.Frame("ACK", "id", m.Get("ack")))); err != nil {
			return err
		}
	}
	return nil
}

// TestFailoverTimes makes a node fail. Its unacked messages must return, and the clients of the other nodes must keep
// theirs. The test logs the times that the high-availability guide reports; use -failovers for more samples.
func TestFailoverTimes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for name, signal := range map[string]syscall.Signal{"kill": syscall.SIGKILL, "stop": syscall.SIGTERM, "freeze": syscall.SIGSTOP} {
		t.Run(name, func(t *testing.T) {
			nodes, _ := startMonitoredCluster(t)
			var pauses, returns []time.Duration
			for round := range *failoverCount {
				victim, survivor := nodes[round%len(nodes)], nodes[(round+1)%len(nodes)]
				pause, returnTime := measureFailover(t, fmt.Sprint("/queue/", round), victim, survivor, signal)
				pauses, returns = append(pauses, pause), append(returns, returnTime)
				victim.Kill()
				if err := victim.Restart(); err != nil {
					t.Fatal(err)
				}
				testserver.WaitUntilReady(t, victim)
				poll.Until(t, func() error {
					_, err := victim.Command("cluster", "status", "--admin-url", "http://"+victim.AdminAddr)
					return err
				})
			}
			t.Logf("sends paused for %v, and unacked messages returned after %v", pauses, returns)
		})
	}
}

// measureFailover signals victim. It returns the longest wait for a receipt, and the time until the last of victim's
// unacked messages has reached a client of survivor. It uses so many new queues that victim leads some of them.
func measureFailover(t *testing.T, prefix string, victim, survivor *testserver.Server, signal syscall.Signal) (pause, returnTime time.Duration) {
	t.Helper()
	const queueCount = 8
	var producers, standbys [queueCount]*rig.Client
	hold := func(node *testserver.Server, queue, body string) {
		c := rig.Connect(t, node.TCPAddr)
		c.PublishWithReceipt(queue, body)
		c.Subscribe("s", queue, "ack", "client-individual", "prefetch-count", "1")
		c.ExpectMessage(body)
	}
	for i := range queueCount {
		queue := fmt.Sprint(prefix, ".held.", i)
		hold(survivor, queue, "healthy")
		hold(victim, queue, "orphaned")
		producers[i], standbys[i] = rig.Connect(t, survivor.TCPAddr), rig.Connect(t, survivor.TCPAddr)
		producers[i].PublishWithReceipt(fmt.Sprint(prefix, ".sent.", i), "x")
		standbys[i].Subscribe("s", queue)
	}
	start := time.Now()
	end := start.Add(broker.FastAckWait + 3*time.Second)
	if err := syscall.Kill(victim.PID(), signal); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	var pauses, returns [queueCount]time.Duration
	for i := range queueCount {
		wg.Go(func() {
			for ; time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
				sentAt := time.Now()
				if err := producers[i].Confirm(rig.Send(fmt.Sprint(prefix, ".sent.", i), "x"), poll.Timeout); err != nil {
					t.Error(err)
					return
				}
				pauses[i] = max(pauses[i], time.Since(sentAt))
			}
		})
		wg.Go(func() {
			f, err := standbys[i].Expect("MESSAGE", poll.Timeout)
			if returns[i] = time.Since(start); err != nil || string(f.Body) != "orphaned" {
				t.Errorf("got %s and %v, want the message of the failed node", f, err)
			} else if f, err := standbys[i].Read(time.Until(end)); !errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("got %s and %v, but the other message belongs to a healthy client", f, err)
			}
		})
	}
	wg.Wait()
	return slices.Max(pauses[:]).Round(time.Millisecond), slices.Max(returns[:]).Round(time.Millisecond)
}

// TestAckWaitIsUpdated checks that the program shortens the ack wait of consumers that another kind of node has
// created, but keeps a value that an operator has chosen.
func TestAckWaitIsUpdated(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	_, js := natstest.Connect(t, nodes[0].NATSURL)
	for i, c := range []struct {
		destination, stream string
		before, want        time.Duration
	}{
		{"/queue/a", rig.QueueStream("a"), broker.DefaultAckWait, broker.FastAckWait},
		{"/queue/b", rig.QueueStream("b"), time.Minute, time.Minute},
		{"/topic/c", "DURABLE_TOPICS", broker.DefaultAckWait, broker.FastAckWait},
	} {
		subscribe := func(node *testserver.Server) jetstream.ConsumerConfig {
			client := rig.Connect(t, node.TCPAddr)
			client.Subscribe(fmt.Sprint(i), c.destination, "durable", "true", "auto-delete", "false")
			client.SendWithReceipt("DISCONNECT")
			stream, err := js.Stream(t.Context(), c.stream)
			if err != nil {
				t.Fatal(err)
			}
			var cfg jetstream.ConsumerConfig
			for info := range stream.ListConsumers(t.Context()).Info() {
				cfg = info.Config
			}
			return cfg
		}
		cfg := subscribe(nodes[0])
		cfg.AckWait = c.before
		if _, err := js.UpdateConsumer(t.Context(), c.stream, cfg); err != nil {
			t.Fatal(err)
		}
		if got := subscribe(nodes[1]).AckWait; got != c.want {
			t.Errorf("%s: got the ack wait %v, want %v", c.destination, got, c.want)
		}
	}
}
