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

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

var sizing = flag.Bool("sizing", false, "measure what docs/operations.md says under Sizing; it takes minutes, and means nothing with -race")

// measured is a server with the defaults, but for limits, on a real disk.
type measured struct {
	*testserver.Server
	t     *testing.T
	store string
}

func measure(t *testing.T) measured {
	t.Helper()
	if !*sizing {
		t.Skip("-sizing runs it")
	}
	store := t.TempDir()
	srv, err := testserver.Launch(store, "--nats-embedded-durability", "fsync", "--limits-queues", "0", "--limits-connections", "0", "--log-level", "warn")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Kill)
	return measured{srv, t, store}
}

// disk is the octets of the blocks that the store has.
func (m measured) disk() (octets int64) {
	_ = filepath.Walk(m.store, func(_ string, info fs.FileInfo, err error) error { // What has gone meanwhile takes none.
		if err == nil {
			octets += info.Sys().(*syscall.Stat_t).Blocks * 512
		}
		return nil
	})
	return octets
}

// each does something n times, and logs what the server takes for one.
func (m measured) each(what string, n int, do func(i int)) {
	m.t.Helper()
	memory, disk, files := m.Memory(m.t, "VmRSS"), m.disk(), m.Descriptors(m.t)
	for i := range n {
		do(i)
	}
	now := m.Memory(m.t, "VmRSS")
	m.t.Logf("%d %s: %d MiB became %d, %d files more; each takes %d octets of memory and %d of disk",
		n, what, memory>>20, now>>20, m.Descriptors(m.t)-files, (now-memory)/int64(n), (m.disk()-disk)/int64(n))
}

func (m measured) connections(n int) {
	m.each("connections with a topic", n, func(i int) { rig.Connect(m.t, m.TCPAddr).Subscribe("s", fmt.Sprint("/topic/", i)) })
}

func TestSizingConnections(t *testing.T) { measure(t).connections(10_000) }

// TestTenThousand has so many connections and queues, and /metrics stays small. It needs 4 GiB and -timeout 30m.
func TestTenThousand(t *testing.T) {
	const many = 10_000
	m := measure(t)
	m.connections(many)
	c := rig.Connect(t, m.TCPAddr)
	m.each("queues with a message", many, func(i int) { c.SendFrameWithReceipt(rig.Send(fmt.Sprint("/queue/", i), "x")) })
	server, _ := (&node{m.Server, t}).scrapes(many)
	promtool(t, server, "check", "metrics")
	fewSeries(t, server)
}

func TestSizingQueues(t *testing.T) {
	m := measure(t)
	c := rig.Connect(t, m.TCPAddr)
	m.each("queues with a message", 1_000, func(i int) { c.SendFrameWithReceipt(rig.Send(fmt.Sprint("/queue/", i), "x")) })
}

func TestSizingBacklog(t *testing.T) {
	m := measure(t)
	c := rig.Connect(t, m.TCPAddr)
	f := rig.Send("/queue/orders", strings.Repeat("x", 256))
	for range 2 {
		m.each("messages of 256 octets", 1_000_000, func(i int) {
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
			m := measure(t)
			before := m.CPU()
			out, err := m.Command(strings.Fields("bench --size 256 --duration 5s --url tcp://" + m.TCPAddr + " --pattern " + load)...)
			var report struct{ Sent int64 }
			if err != nil || json.Unmarshal([]byte(out), &report) != nil || report.Sent == 0 {
				t.Fatalf("got %v, %s", err, out)
			}
			t.Logf("%d messages, %v of CPU each; %d MiB at most", report.Sent, (m.CPU()-before)/time.Duration(report.Sent), m.Memory(t, "VmHWM")>>20)
		})
	}
}
