package bench_test

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// scaleBroker is the single node or the cluster of one run of BenchmarkScale.
type scaleBroker struct {
	b     *testing.B
	nodes []*testserver.Server
}

// startScaleBroker starts nodes that store their messages on disk and sync them, as they do by default.
func startScaleBroker(b *testing.B, nodeCount int, args ...string) *scaleBroker {
	s := &scaleBroker{b: b}
	args = append([]string{
		"--profile", *profile, "--nats-embedded-durability", "fsync", "--limits-queues", "0", "--limits-durables", "0",
	}, args...)
	if nodeCount == 1 {
		s.nodes = append(s.nodes, testserver.StartBinary(b, "", b.TempDir(), args...))
	} else {
		routes := testnet.FreeAddresses(b, nodeCount)
		for i, address := range routes {
			s.nodes = append(s.nodes, testserver.StartClusterNodeInDir(b, b.TempDir(), fmt.Sprint("node-", i+1), address, routes, args...))
		}
	}
	b.Cleanup(s.kill) // An orderly stop of a full broker would only take time.
	testserver.WaitUntilReady(b, s.nodes...)
	return s
}

func (s *scaleBroker) must(err error) {
	if s.b.Helper(); err != nil {
		s.b.Fatal(err)
	}
}

func (s *scaleBroker) isCluster() bool { return len(s.nodes) > 1 }

// address returns the STOMP address for a client. The clients are spread over the nodes.
func (s *scaleBroker) address(client int) string { return s.nodes[client%len(s.nodes)].TCPAddr }

func (s *scaleBroker) kill() {
	for _, node := range s.nodes {
		node.Kill()
	}
}

func (s *scaleBroker) stop() { s.must(inParallel(s.nodes, (*testserver.Server).Stop)) }

// restart calls stop, and starts all nodes. It returns the seconds from that start until queue has stored a message.
func (s *scaleBroker) restart(stop func(), queue []*backlog) float64 {
	stop()
	start := time.Now()
	s.must(inParallel(s.nodes, (*testserver.Server).Restart))
	testserver.WaitUntilReady(s.b, s.nodes...)
	s.fill(queue, 1)
	return time.Since(start).Seconds()
}

func inParallel[T any](items []T, f func(T) error) error {
	errs := make([]error, len(items))
	var wg sync.WaitGroup
	for i, item := range items {
		wg.Go(func() { errs[i] = f(item) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// waitForZero waits until a gauge is 0 on all nodes.
func (s *scaleBroker) waitForZero(series string) {
	for _, node := range s.nodes {
		poll.Equal(s.b, series, func() (got, want any) { return rig.Metric(s.b, node.AdminAddr, series), "0" })
	}
}

// peakMiB returns the highest resident memory that any node has had since its start.
func (s *scaleBroker) peakMiB() (peak float64) {
	for _, node := range s.nodes {
		peak = max(peak, float64(node.Memory(s.b, "VmHWM"))/(1<<20))
	}
	return peak
}

// storeGiB returns the size of the first node's files.
func (s *scaleBroker) storeGiB() (size float64) {
	s.must(filepath.Walk(s.nodes[0].StoreDir(), func(_ string, info fs.FileInfo, err error) error {
		if err == nil { // The node may have just removed the file.
			size += float64(info.Size()) / (1 << 30)
		}
		return nil
	}))
	return size
}

// phase is the result of one measurement.
type phase struct {
	messages     int
	elapsed, cpu time.Duration // cpu is the sum over all nodes.
}

func (p phase) plus(q phase) phase {
	return phase{p.messages + q.messages, p.elapsed + q.elapsed, p.cpu + q.cpu}
}
func (p phase) rate() float64      { return float64(p.messages) / p.elapsed.Seconds() }
func (p phase) cpuMicros() float64 { return float64(p.cpu.Microseconds()) / float64(p.messages) }

// measure measures work, which returns its number of messages.
func (s *scaleBroker) measure(work func() int) (p phase) {
	for _, node := range s.nodes {
		p.cpu -= node.CPUTime()
	}
	start := time.Now()
	p.messages = work()
	p.elapsed = time.Since(start)
	for _, node := range s.nodes {
		p.cpu += node.CPUTime()
	}
	return p
}

// idleCores lets the nodes finish their work, and then returns their average CPU use over d.
func (s *scaleBroker) idleCores(d time.Duration) float64 {
	time.Sleep(measurementDuration(d / 3))
	p := s.measure(func() int { time.Sleep(measurementDuration(d)); return 0 })
	return p.cpu.Seconds() / p.elapsed.Seconds() / float64(len(s.nodes))
}

// report reports the rate of p and its CPU time per message, and the ratios of both to those of baseline.
func (s *scaleBroker) report(name string, p, baseline phase) {
	s.b.ReportMetric(p.rate(), name+"_msgs/s")
	s.b.ReportMetric(p.cpuMicros(), name+"_cpu_us")
	reportRatio(s.b, p.rate(), baseline.rate(), name+"_rate_ratio")
	reportRatio(s.b, p.cpuMicros(), baseline.cpuMicros(), name+"_cpu_ratio")
}
