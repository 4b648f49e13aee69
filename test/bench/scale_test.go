package bench_test

import (
	"flag"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var (
	runsScale  = flag.Bool("scale", false, "run BenchmarkScale")
	scaleSize  = flag.Int("size", 0, "replaces the sizes of BenchmarkScale")
	drainLimit = flag.Duration("drain-limit", 90*time.Second, "the time after which BenchmarkScale ends a slow drain")
)

// scaleMemoryMiB is the default memory_limit in a pod of the Helm chart.
const scaleMemoryMiB = 768

var situations = []struct {
	name            string
	run             func(s *scaleBroker, size int)
	single, cluster []int // The sizes.
	args            []string
}{
	{"deep", benchDeepQueue, []int{100_000, 1_000_000}, []int{20_000, 100_000}, nil},
	{"many", benchManyQueues, []int{150, 1000}, []int{30, 150}, []string{"--memory-limit", fmt.Sprint(scaleMemoryMiB, "MiB")}},
	{"delayed", benchDelayed, []int{200_000, 1_000_000}, []int{20_000, 200_000}, nil},
	{"selector", benchSelector, []int{30_000, 100_000}, []int{15_000, 30_000}, nil},
	{"idle", benchIdle, []int{300, 1000}, []int{100, 300}, nil},
	{"durable", benchDurables(false), []int{100, 1000}, []int{30, 200}, nil},
	{"fanout", benchDurables(true), []int{100, 1000}, []int{30, 200}, nil},
	{"reconnect", benchReconnect, []int{500, 5000}, []int{100, 1000}, []string{"--queues-sessions", sessionPrefix + "*"}},
	{"admin", benchAdmin, []int{100, 1000}, []int{20, 100}, nil},
}

// BenchmarkScale runs each situation on a new broker. The package comment explains how to run it and read its output.
func BenchmarkScale(b *testing.B) {
	if !*runsScale && !isSmokeRun() || runtime.GOOS != "linux" {
		b.Skip("needs Linux and the flag -scale")
	}
	defer func(d time.Duration) { poll.Timeout = d }(poll.Timeout)
	poll.Timeout = unlessSmoke(5*time.Minute, poll.Timeout)
	for _, situation := range situations {
		runSizes := func(b *testing.B, nodeCount int, sizes []int) {
			if size := unlessSmoke(*scaleSize, 10); size > 0 {
				sizes = []int{size}
			}
			for _, size := range sizes {
				b.Run(strconv.Itoa(size), func(b *testing.B) {
					for b.Loop() { // Use up -benchtime, so that the situation runs once.
					}
					start := time.Now()
					situation.run(startScaleBroker(b, nodeCount, situation.args...), size)
					b.ReportMetric(0, "ns/op")
					b.ReportMetric(time.Since(start).Seconds(), "total_s")
				})
			}
		}
		b.Run(situation.name, func(b *testing.B) {
			b.Run("single", func(b *testing.B) { runSizes(b, 1, situation.single) })
			if !isSmokeRun() || situation.name == "idle" { // Each cluster takes seconds to start.
				b.Run("cluster", func(b *testing.B) { runSizes(b, 3, situation.cluster) })
			}
		})
	}
}

func unlessSmoke[T any](value, smokeValue T) T {
	if isSmokeRun() {
		return smokeValue
	}
	return value
}

// benchDeepQueue fills one queue, restarts the broker after SIGKILL and after SIGTERM, and drains the queue. A single
// node also reports the start time per GiB, without that of the empty broker. In a cluster, elections would hide it.
func benchDeepQueue(s *scaleBroker, messageCount int) {
	queue := s.create(newBacklogs("/queue/deep", 1))
	var emptyStart float64
	if !s.isCluster() {
		emptyStart = s.restart(s.stop, queue)
	}
	shortFill, shortDrain := s.measureShortQueue(bodySize)
	s.report("fill", s.fill(queue, messageCount), shortFill)
	peak, size := s.peakMiB(), s.storeGiB()
	reportStart := func(name string, seconds float64) {
		s.b.ReportMetric(seconds, name+"_s")
		if !s.isCluster() {
			reportRatio(s.b, seconds-emptyStart, size, name+"_s/GiB")
		}
		peak = max(peak, s.peakMiB())
	}
	reportStart("start_after_kill", s.restart(s.kill, queue))
	reportStart("start_after_term", s.restart(s.stop, queue))
	s.report("drain", s.drain(queue, 1), shortDrain)
	s.b.ReportMetric(max(peak, s.peakMiB()), "peak_MiB")
}

// benchManyQueues gives each queue a backlog of 6 MB, or its share of 1 GB if that is less. It compares sends to all
// queues with those before the backlog, and the drain of all queues with that of one short queue.
func benchManyQueues(s *scaleBroker, queueCount int) {
	const fillBodySize = 4000 // Small messages would take minutes to fill the queues.
	idleMiB := s.peakMiB()
	_, shortDrain := s.measureShortQueue(fillBodySize)
	queues := s.create(newBacklogs("/queue/many", queueCount))
	setBodySize := func(size int) {
		for _, q := range queues {
			q.bodySize = size
		}
	}
	s.fill(queues, 1) // The first message of a queue costs more than the others.
	empty := s.sendInTurn(queues, 5*time.Second)
	setBodySize(fillBodySize)
	s.fill(queues, unlessSmoke(min(6e6, 1e9/queueCount)/fillBodySize, 2))
	setBodySize(bodySize)
	s.report("send", s.sendInTurn(queues, 10*time.Second), empty)
	s.b.ReportMetric(s.peakMiB(), "send_peak_MiB")
	s.b.ReportMetric((s.peakMiB()-idleMiB)/float64(queueCount), "send_MiB/queue")
	s.report("drain", s.drain(queues, 1), shortDrain)
	s.b.ReportMetric(s.peakMiB(), "peak_MiB")
	s.b.ReportMetric((s.peakMiB()-idleMiB)/float64(queueCount), "peak_MiB/queue")
	reportRatio(s.b, s.peakMiB(), scaleMemoryMiB, "peak_ratio_to_limit")
}

// benchSelector lets red messages pile up while only the consumer of blue ones is connected. They are drained by the
// returning red consumer, by a plain consumer beside the blue one, or by a plain consumer after the blue one has
// left. Each is compared with the same consumer on a backlog that no selector has passed over.
func benchSelector(s *scaleBroker, messageCount int) {
	red := []string{"selector", "color = 'red'"}
	drainUntouched := func(name string, subscribeHeaders []string) phase {
		queue := newBacklogs("/queue/"+name, 1, "color", "red")
		queue[0].subscribeHeaders = subscribeHeaders
		s.fill(queue, messageCount)
		return s.drain(queue, 1)
	}
	plain, selecting := drainUntouched("plain", nil), drainUntouched("selecting", red)
	for _, tt := range []struct {
		name             string
		subscribeHeaders []string
		blueLeaves       bool
		untouched        phase
	}{{"returning", red, false, selecting}, {"plain_beside", nil, false, plain}, {"plain_after", nil, true, plain}} {
		queue := newBacklogs("/queue/"+tt.name, 1, "color", "red")
		blue := rig.Connect(s.b, s.address(1))
		blue.Subscribe("1", queue[0].destination, "selector", "color = 'blue'")
		queue[0].subscribeHeaders = red
		s.fill(s.create(queue), messageCount)
		blue.Publish(queue[0].destination, "last", "color", "blue")
		blue.ExpectMessage("last")
		if tt.blueLeaves {
			blue.SendWithReceipt("DISCONNECT")
			time.Sleep(measurementDuration(8 * time.Second)) // A dispatcher counts as unused after 5 s.
		}
		queue[0].subscribeHeaders = tt.subscribeHeaders
		s.report(tt.name, s.drain(queue, 1), tt.untouched)
		s.must(blue.Close())
	}
	s.b.ReportMetric(s.peakMiB(), "peak_MiB")
}

// benchIdle measures the CPU use of each node with empty queues. The figures per queue exclude that of an empty broker.
// In a cluster, it then kills each node in turn, and measures the time until every queue has stored a message.
func benchIdle(s *scaleBroker, queueCount int) {
	empty := s.idleCores(3 * time.Second)
	reportCores := func(name string) {
		cores := s.idleCores(10 * time.Second)
		s.b.ReportMetric(cores, name+"_cores")
		s.b.ReportMetric(1000*(cores-empty)/float64(queueCount), name+"_millicores/queue")
	}
	start := time.Now()
	queues := s.create(newBacklogs("/queue/idle", queueCount))
	s.b.ReportMetric(time.Since(start).Seconds(), "create_s")
	reportCores("idle")
	leave := s.subscribe(queues)
	reportCores("subscribed")
	leave()
	s.b.ReportMetric(s.peakMiB(), "peak_MiB")
	if !s.isCluster() {
		return
	}
	var pauses []float64
	for i, node := range s.nodes[:unlessSmoke(len(s.nodes), 1)] {
		survivors := &scaleBroker{s.b, slices.Delete(slices.Clone(s.nodes), i, i+1)}
		survivors.fill(queues, 1)
		node.Kill()
		pauses = append(pauses, survivors.fill(queues, 1).elapsed.Seconds())
		s.must(node.Restart())
		testserver.WaitUntilReady(s.b, node)
		time.Sleep(measurementDuration(3 * time.Second)) // Let the node's replicas catch up.
	}
	s.b.ReportMetric(median(pauses), "resume_median_s")
	s.b.ReportMetric(slices.Max(pauses), "resume_worst_s")
	s.drain(queues, 1)
}
