package operate_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var measureSizing = flag.Bool("sizing", false, "measure the figures in docs/guides/sizing.md; takes minutes and is meaningless with -race")

// measuredServer is a server whose resource use is measured. It stores its data on a real disk and has the default
// configuration, except that queues and connections are unlimited.
type measuredServer struct {
	*testserver.Server
	t        *testing.T
	storeDir string
}

func startMeasuredServer(t *testing.T) measuredServer {
	t.Helper()
	if !*measureSizing {
		t.Skip("runs only with -sizing")
	}
	storeDir := t.TempDir()
	srv, err := testserver.Launch(storeDir, "--nats-embedded-durability", "fsync", "--limits-queues", "0", "--limits-connections", "0", "--log-level", "warn")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Kill)
	return measuredServer{srv, t, storeDir}
}

// diskUsage returns the number of bytes that the store directory occupies on disk.
func (m measuredServer) diskUsage() (totalBytes int64) {
	_ = filepath.Walk(m.storeDir, func(_ string, info fs.FileInfo, err error) error { // Files may vanish during the walk.
		if err == nil {
			totalBytes += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return totalBytes
}

// measureResourceUsage calls create n times and logs the memory and disk space that the server needs per item.
func (m measuredServer) measureResourceUsage(objectKind string, n int, create func(i int)) {
	m.t.Helper()
	memoryBefore, diskBefore, openFilesBefore := m.Memory(m.t, "VmRSS"), m.diskUsage(), m.OpenFileCount(m.t)
	for i := range n {
		create(i)
	}
	memoryAfter := m.Memory(m.t, "VmRSS")
	m.t.Logf("%d %s: %d MiB became %d, %d more open files; each takes %d bytes of memory and %d of disk",
		n, objectKind, memoryBefore>>20, memoryAfter>>20, m.OpenFileCount(m.t)-openFilesBefore, (memoryAfter-memoryBefore)/int64(n), (m.diskUsage()-diskBefore)/int64(n))
}

func (m measuredServer) measureConnections(n int) {
	m.measureResourceUsage("connections with a topic", n, func(i int) { rig.Connect(m.t, m.TCPAddr).Subscribe("s", fmt.Sprint("/topic/", i)) })
}

func TestSizingConnections(t *testing.T) { startMeasuredServer(t).measureConnections(10_000) }

// TestMetricsWithTenThousandQueues checks that /metrics stays small with 10,000 connections and 10,000 queues. It needs
// 4 GiB of memory and -timeout 30m.
func TestMetricsWithTenThousandQueues(t *testing.T) {
	const count = 10_000
	m := startMeasuredServer(t)
	m.measureConnections(count)
	c := rig.Connect(t, m.TCPAddr)
	m.measureResourceUsage("queues with a message", count, func(i int) { c.SendFrameWithReceipt(rig.Send(fmt.Sprint("/queue/", i), "x")) })
	serverMetrics, _ := (&node{m.Server, t}).scrapeMetrics(count)
	runPromtool(t, serverMetrics, "check", "metrics")
	checkSeriesCount(t, serverMetrics)
}

func TestSizingQueues(t *testing.T) {
	m := startMeasuredServer(t)
	c := rig.Connect(t, m.TCPAddr)
	m.measureResourceUsage("queues with a message", 1_000, func(i int) { c.SendFrameWithReceipt(rig.Send(fmt.Sprint("/queue/", i), "x")) })
}

func TestSizingBacklog(t *testing.T) {
	m := startMeasuredServer(t)
	c := rig.Connect(t, m.TCPAddr)
	f := rig.Send("/queue/orders", strings.Repeat("x", 256))
	for range 2 {
		m.measureResourceUsage("messages of 256 bytes", 1_000_000, func(i int) {
			if i%1_000 < 999 {
				c.SendFrame(f)
			} else {
				c.SendFrameWithReceipt(f)
			}
		})
	}
}

func TestSizingCPU(t *testing.T) {
	for _, load := range []string{
		"topic", "topic --subs 10", "topic --rate 1000",
		"queue --ack client-individual --receipts 100", "queue --ack client-individual --receipts 1", "rpc --receipts 100",
	} {
		t.Run(load, func(t *testing.T) {
			m := startMeasuredServer(t)
			cpuBefore := m.CPUTime()
			out, err := m.Command(strings.Fields("bench --size 256 --duration 5s --url tcp://" + m.TCPAddr + " --pattern " + load)...)
			var report struct{ Sent int64 }
			if err != nil || json.Unmarshal([]byte(out), &report) != nil || report.Sent == 0 {
				t.Fatalf("got %v, %s", err, out)
			}
			t.Logf("%d messages, %v of CPU each; %d MiB at most", report.Sent, (m.CPUTime()-cpuBefore)/time.Duration(report.Sent), m.Memory(t, "VmHWM")>>20)
		})
	}
}
