//go:build linux

package powercut

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	workers = 4
	jobs    = 120 // of each worker
	parts   = 20  // messages that a transaction sends to a queue

	// A job is taken from inQueue and goes to leftQueue and rightQueue by one transaction, then to aloneQueue by another.
	inQueue, leftQueue, rightQueue, aloneQueue = "/queue/in", "/queue/left", "/queue/right", "/queue/alone"
)

// TestCommitsOverPowerCuts cuts the power under transactions, of one queue and of several: each is there as a whole or not at all, and
// there if it was confirmed.
func TestCommitsOverPowerCuts(t *testing.T) {
	for _, kind := range []string{"xfs", "ext4"} {
		t.Run(kind, func(t *testing.T) {
			s := start(t, kind, "fsync")
			end := sync.OnceFunc(s.end)
			defer end()
			c := rig.Connect(t, s.srv.TCPAddr)
			for job := range workers * jobs {
				c.Publish(inQueue, fmt.Sprint(job))
			}
			c.ExpectIdle()
			first, receipted := s.at.Load(), make([]uint64, workers*jobs)
			var working sync.WaitGroup
			for range workers {
				working.Go(func() {
					for range jobs {
						job, err := work(s.srv)
						if err != nil {
							t.Error(err)
							return
						}
						receipted[job] = s.at.Load()
					}
				})
			}
			working.Wait()
			moments := make([]uint64, *cuts/2)
			for i := range moments {
				moments[i] = first + rand.Uint64N(s.at.Load()-first+1)
			}
			slices.Sort(moments)
			end()
			s.cut(moments, func(at uint64, _ kept, content []byte) { checkCommits(t, at, content, receipted) })
		})
	}
}

// work does one job, and says which.
func work(srv *testserver.Server) (job int, err error) {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", inQueue, "ack", "client-individual", "prefetch-count", "1")); err != nil {
		return 0, err
	}
	in, err := c.Expect("MESSAGE", poll.Timeout)
	if err != nil {
		return 0, err
	}
	sends := func(to string) []stompclient.Frame {
		return slices.Repeat([]stompclient.Frame{rig.Send(to, fmt.Sprintf("%s|%1000s", in.Body, ""), "transaction", "t")}, parts)
	}
	step := func(command string, nameValue ...string) []stompclient.Frame {
		return []stompclient.Frame{rig.Frame(command, append(nameValue, "transaction", "t")...)}
	}
	for _, f := range slices.Concat(
		step("BEGIN"), step("ACK", "id", in.Get("ack")), sends(leftQueue), sends(rightQueue), step("COMMIT"),
		step("BEGIN"), sends(aloneQueue), step("COMMIT", "receipt", "both"),
	) {
		if err := c.Send(f); err != nil {
			return 0, err
		}
	}
	f, err := c.Read(poll.Timeout)
	if f.Command == "MESSAGE" { // The next job, which goes back.
		f, err = c.Read(poll.Timeout)
	}
	if err == nil && f.Command != "RECEIPT" {
		err = fmt.Errorf("%w: %s", errRefused, f)
	}
	return numberOf(in.Body), err
}

// checkCommits starts natstomp on a disk as it was left after so many operations, and counts what there is of each job.
func checkCommits(t *testing.T, at uint64, content []byte, receipted []uint64) {
	t.Helper()
	file := writeImage(t, natstest.StoreDir(t), content)
	defer os.Remove(file)
	dir, end := rig.Mount(t, file)
	defer end()
	srv, err := testserver.Launch(dir, "--queues-max-bytes", "30MiB")
	if err != nil {
		t.Errorf("cut after %d operations: %v", at, err)
		return
	}
	defer srv.Kill()
	c := rig.Connect(t, srv.TCPAddr)
	places, counts := []string{inQueue, leftQueue, rightQueue, aloneQueue}, make([][4]int, len(receipted))
	for i, queue := range places {
		c.SendFrame(rig.Subscribe(queue, queue, "browser", "true"))
		for f := c.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = c.ExpectFrame("MESSAGE") {
			counts[numberOf(f.Body)][i]++
		}
	}
	for job, got := range counts {
		want := [][4]int{{0, parts, parts, parts}}
		if receipted[job] > at {
			want = append(want, [4]int{0, parts, parts, 0}, [4]int{1, 0, 0, 0})
		}
		if !slices.Contains(want, got) {
			t.Errorf("cut after %d operations: job %d is %v times in %v, want one of %v", at, job, got, places, want)
		}
	}
}
