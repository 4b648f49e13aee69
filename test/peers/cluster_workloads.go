package main

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// clusterReadmeRow is the only row of this comparison that the README shows.
const clusterReadmeRow = "Cluster, 200 queues: rate"

// clusterStages are explained in docs/benchmarks.md.
var clusterStages = []stage{
	// With many queues, the clusters cannot take turns. The heartbeats of the idle one would slow down the other, and a
	// paused one would hold elections afterwards.
	{clusterBrokers, sharedQueueWorkloads("Cluster, 200 queues", 200), clusterSize, false},
	{clusterBrokers, thousandQueueWorkloads(), clusterSize, false},
	{clusterBrokers, append(sharedQueueWorkloads("Cluster, 4 queues", 4), stallWorkload), clusterSize, true},
	{clusterBrokers, oneQueueWorkloads, 0, true},
}

var oneQueueWorkloads = []workload{
	{"Replicated queue, 100 sends in flight", "messages/s", false, "", onQueueLeader(persistentQueue + " --receipts 100")},
	{"Replicated queue, 1 send in flight", "messages/s", false, "", onQueueLeader(persistentQueue + " --receipts 1")},
	// This workload comes last, because the nodes may get new addresses.
	{"Pause after the queue's leader is killed", milliseconds, false, "", inSequence(measureLeaderKills)},
}

// sharedQueueWorkloads returns the rows in which the clients of manyQueues share queueCount queues.
func sharedQueueWorkloads(name string, queueCount int) []workload {
	l := manyQueues
	l.queueCount = queueCount
	rows := slices.Concat(l.rows(name), l.atRate(500).rows(name+", 500/s"))
	rows[0].isInReadme = rows[0].name == clusterReadmeRow
	return rows
}

// thousandQueueWorkloads returns the rows for the rate of 1,000 queues, and for the number of elections. That number is
// not a median. It covers the whole time from the end of the warm-up run, which creates the queues, to the end of the
// last run.
func thousandQueueWorkloads() []workload {
	const name = "Cluster, 1,000 queues"
	l := queueLoad{queueCount: 1000, pairCount: 1000, bodySize: bodySize}
	termSums := map[string][]int{} // by broker, after each run
	rows := l.rowsOf(name, func(ctx context.Context, b runningBroker, duration time.Duration) (queueResult, error) {
		result, err := l.run(ctx, b, duration)
		if err != nil {
			return nil, err
		}
		sum, err := b.cluster.sumTerms()
		termSums[b.name] = append(termSums[b.name], sum)
		return result, err
	})
	countElections := func(ctx context.Context, brokers []runningBroker) (map[string][]float64, error) {
		if _, err := rows[0].measure(ctx, brokers); err != nil { // The rows share their runs.
			return nil, err
		}
		counts := map[string][]float64{}
		for broker, sums := range termSums {
			counts[broker] = []float64{float64(sums[len(sums)-1] - sums[0])}
		}
		return counts, nil
	}
	return append(rows, workload{name: name + ": elections", unit: inAllRuns, measure: countElections})
}

var stallWorkload = workload{
	name: "Cluster, 12 queues, 200/s, one disk stalls: p99", unit: milliseconds, measure: inSequence(measureStalls),
}

// measureStalls lets the disk of one node stall again and again for 30 s. It returns the 99th percentile of the wait
// for a receipt in the last 5 s. There is only one run, because a cluster that has avoided the disk once would begin
// the next run with an advantage.
func measureStalls(ctx context.Context, b runningBroker) ([]float64, error) {
	l := queueLoad{queueCount: 12, pairCount: 200, bodySize: bodySize}.atRate(200)
	if _, err := l.run(ctx, b, *runDuration/2); err != nil { // Create the queues while all disks work.
		return nil, err
	}
	l.stalledDisk = b.slowDisks[0]
	l.latencyWindow = 5 * time.Second
	result, err := l.run(ctx, b, 30*time.Second)
	return []float64{result["p99"]}, errors.Join(err, l.stalledDisk.StopStalls())
}

// createQueue creates an empty queue, and waits until all nodes have a replica. It returns the queue's destination and
// its leader.
func createQueue(ctx context.Context, c cluster) (destination string, leader int, err error) {
	queue := "peers-" + rand.Text()
	destination = "/queue/" + queue
	conn, _, err := connect(runningBroker{tcpAddress: c.address(0)})
	if err != nil {
		return "", 0, err
	}
	err = errors.Join(
		conn.Confirm(stompclient.New("SUBSCRIBE", "id", "1", "destination", destination, "ack", "client-individual"), responseTimeout),
		conn.Confirm(stompclient.New("UNSUBSCRIBE", "id", "1"), responseTimeout), conn.Close())
	if err != nil {
		return "", 0, err
	}
	err = poll.Wait(func() (err error) {
		leader, err = c.leader(ctx, queue)
		return err
	})
	return destination, leader, err
}

// onQueueLeader is like overTCP, but connects the clients to the node that leads their queue, and sets the prefetch.
func onQueueLeader(args string) measureFunc {
	return inTurns(func(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
		destination, leader, err := createQueue(ctx, b.cluster)
		if err != nil {
			return 0, err
		}
		result, err := runBenchCommand(ctx, "tcp://"+b.cluster.address(leader), duration, args+" --header prefetch-count:"+equalPrefetch+" --destination "+destination)
		return result.ReceivedPerSecond, err
	})
}

// measureLeaderKills measures how long a sender on another node waits after a queue's leader was killed. Elections take
// a random time, so it takes more samples than the other workloads.
func measureLeaderKills(ctx context.Context, b runningBroker) (pauses []float64, err error) {
	for range 1 + 2**runCount {
		destination, leader, err := createQueue(ctx, b.cluster)
		if err != nil {
			return nil, err
		}
		pause, err := measurePause(ctx, b.cluster, destination, leader)
		if err == nil {
			err = b.cluster.restart(leader)
		}
		if err != nil {
			return nil, err
		}
		pauses = append(pauses, float64(pause.Milliseconds()))
	}
	return pauses, nil
}

// measurePause sends one message at a time for a second, and kills the leader. It returns the time until the next
// message is confirmed.
func measurePause(ctx context.Context, c cluster, destination string, leader int) (pause time.Duration, err error) {
	conn, _, err := connect(runningBroker{tcpAddress: c.address((leader + 1) % clusterSize)})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, conn.Close()) }()
	send := stompclient.New("SEND", "destination", destination, "persistent", "true").WithBody([]byte(strings.Repeat("x", bodySize)))
	for start := time.Now(); time.Since(start) < time.Second; {
		if err := errors.Join(conn.Confirm(send, responseTimeout), ctx.Err()); err != nil {
			return 0, err
		}
	}
	killedAt := time.Now()
	c.kill(leader)
	err = conn.Confirm(send, responseTimeout)
	return time.Since(killedAt), err
}
