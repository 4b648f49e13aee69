//go:build linux

package powercut

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

var cuts = flag.Int("cuts", 0, "power cuts on XFS; half as many and some on ext4. 0 runs nothing")

func TestMain(m *testing.M) {
	flag.Parse()
	code := m.Run()
	testserver.Clean()
	os.Exit(code)
}

// store is natstomp's on a disk whose power can be cut.
type store struct {
	*disk
	srv *testserver.Server
	end func() // unmounts the file system
}

// start makes a file system and starts natstomp on it.
func start(t *testing.T, kind, durability string) *store {
	t.Helper()
	if *cuts == 0 {
		t.Skip("make powercut runs this")
	}
	at := t.TempDir()
	d := newDisk(t, at, 400<<20)
	rig.NewFileSystem(t, kind, filepath.Join(at, "disk"))
	dir, end := rig.Mount(t, filepath.Join(at, "disk"))
	srv, err := testserver.Launch(dir, "--nats-embedded-durability", durability, "--queues-max-bytes", maxBytes)
	if err != nil {
		end()
		t.Fatal(err)
	}
	return &store{disk: d, srv: srv, end: func() { srv.Kill(); end() }}
}

func TestPowerCuts(t *testing.T) {
	for _, test := range []struct {
		kind, durability string
		late             time.Duration // how long what was confirmed may be lost
		cuts             int
		backlog          bool
	}{
		{"xfs", "fsync", 0, *cuts, false},
		{"ext4", "fsync", 0, *cuts * 2 / 3, false},
		{"xfs", "os", 4 * time.Second, 12, false}, // A second, and what a busy machine adds.
		{"ext4", "os", 4 * time.Second, 12, false},
		{"xfs", "fsync", 0, *cuts / 3, true},
		{"ext4", "fsync", 0, *cuts / 3, true},
	} {
		name := test.kind + " " + test.durability
		if test.backlog {
			name = "backlog " + name
		}
		t.Run(name, func(t *testing.T) {
			s := start(t, test.kind, test.durability)
			l := &load{d: s.disk, srv: s.srv, late: test.late, backlog: test.backlog}
			l.run(t)
			last := s.at.Load()
			s.end()
			if t.Failed() {
				t.Fatalf("the log of natstomp:\n%s", s.srv.LogTail(50))
			}
			var total result
			s.cut(moments(l, last, test.cuts), func(at uint64, how kept, content []byte) {
				r := l.check(t, at, content)
				t.Logf("cut after %6d operations, %s of the cache kept: %+v", at, how, r)
				total.add(r)
			})
			t.Logf("%d cuts: %+v", test.cuts, total)
			if total.Lost+total.Unflagged+total.Queues > 0 {
				t.Errorf("a RECEIPT was wrong, or a second delivery not flagged: %+v", total)
			}
			if test.late > 0 && total.Young == 0 {
				t.Error("nothing was lost, so that the test shows nothing")
			}
		})
	}
}

// moments are when the power is cut, one third of them while nobody sends; with a backlog all.
func moments(l *load, last uint64, n int) []uint64 {
	first := last
	for _, s := range l.stories {
		if s.receipted > 0 {
			first = min(first, s.receipted)
		}
	}
	at := make([]uint64, n)
	for i := range at {
		if i%3 == 0 || l.backlog {
			at[i] = l.drained + rand.Uint64N(last-l.drained+1)
		} else {
			at[i] = first + rand.Uint64N(l.drained-first+1)
		}
	}
	slices.Sort(at)
	return at
}

// result is what a disk lacks after a cut.
type result struct {
	// Receipted are the messages that must be there.
	Receipted int
	// Lost are those that are not, Young those that need not be there yet and are not.
	Lost, Young int
	// Again are messages that were settled and have come back.
	Again int
	// Unflagged are second deliveries without redelivered:true.
	Unflagged int
	// Queues are those that are missing though something was confirmed in them.
	Queues int
}

func (r *result) add(o result) {
	r.Receipted += o.Receipted
	r.Lost += o.Lost
	r.Young += o.Young
	r.Again += o.Again
	r.Unflagged += o.Unflagged
	r.Queues += o.Queues
}

// check starts natstomp on a disk as it was left after so many operations, and reads all queues.
func (l *load) check(t *testing.T, at uint64, content []byte) (r result) {
	t.Helper()
	images := natstest.StoreDir(t)
	file := writeImage(t, images, content)
	defer os.Remove(file)
	dir, end := rig.Mount(t, file)
	defer end()
	srv, err := testserver.Launch(dir, "--nats-embedded-durability", "os", "--queues-max-bytes", maxBytes)
	if err != nil {
		t.Errorf("cut after %d operations: %v", at, err)
		return r
	}
	defer srv.Kill()
	wanted := make([]map[int]bool, queues) // true: it must be there
	for number, s := range l.stories {
		if s.receipted == 0 || s.receipted > at {
			continue
		}
		if wanted[s.queue] == nil {
			wanted[s.queue] = map[int]bool{}
		}
		if s.settling == 0 || s.settling > at {
			old := l.d.log[at-1].when.Sub(s.when) >= l.late
			wanted[s.queue][number] = old
			if old {
				r.Receipted++
			}
		}
	}
	_, js := natstest.Connect(t, srv.NATSURL)
	for queue := range wanted {
		if wanted[queue] == nil {
			continue
		}
		if _, err := js.Stream(t.Context(), rig.QueueStream("powercut."+strconv.Itoa(queue))); err != nil && l.late == 0 {
			t.Logf("queue %d: %v", queue, err)
			r.Queues++
		}
		l.read(t, srv, at, queue, wanted[queue], &r)
	}
	if r.Lost > 0 {
		t.Logf("the log of natstomp:\n%s", srv.LogTail(20))
	}
	return r
}

// read reads a queue to its end, which is a message of its own.
func (l *load) read(t *testing.T, srv *testserver.Server, at uint64, queue int, wanted map[int]bool, r *result) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	defer c.Close()
	c.SendFrameWithReceipt(rig.Send(queueName(queue), "end"))
	c.SendFrame(rig.Subscribe("s", queueName(queue), "ack", "client", "prefetch-count", "900"))
	for n := 1; ; n++ {
		f := c.ExpectFrame("MESSAGE")
		if string(f.Body) == "end" {
			break
		}
		number := numberOf(f.Body)
		s := &l.stories[number]
		if s.settling > 0 && s.settling <= at {
			r.Again++
		}
		if s.delivered > 0 && s.delivered <= at && f.Get("redelivered") != "true" {
			r.Unflagged++
		}
		delete(wanted, number)
		if n%300 == 0 {
			c.SendCommand("ACK", "id", f.Get("ack"))
		}
	}
	for _, old := range wanted {
		if old {
			r.Lost++
		} else {
			r.Young++
		}
	}
}

// TestDiskThatRefuses has the disk refuse writes under load: what was confirmed is on it.
func TestDiskThatRefuses(t *testing.T) {
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			s := start(t, kind, "fsync")
			l := &load{d: s.disk, srv: s.srv}
			refused := make(chan error, senders)
			for range senders {
				go func() { refused <- l.send() }()
			}
			for s.at.Load() < 2_000 {
				time.Sleep(time.Millisecond)
			}
			s.refuses.Store(true)
			told := 0
			for range senders {
				if err := <-refused; err != nil && strings.Contains(err.Error(), "messages cannot be stored") {
					told++
				}
			}
			if told == 0 {
				t.Error("no sender was told")
			}
			poll.Until(t, func() error {
				if text := rig.HTTPGet(t, "http://"+s.srv.AdminAddr+"/readyz?verbose"); !strings.Contains(text, "did not take") {
					return fmt.Errorf("readiness says %s", text)
				}
				return nil
			})
			s.srv.Kill()
			last := s.at.Load()
			s.refuses.Store(false)
			s.end()
			s.cut([]uint64{last}, func(at uint64, _ kept, content []byte) {
				if r := l.check(t, at, content); r.Lost > 0 || r.Receipted == 0 {
					t.Errorf("false receipts: %+v", r)
				}
			})
		})
	}
}
