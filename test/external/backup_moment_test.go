package external_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// A ring is a few queues between which workers pass the same messages on and on.
const queuesPerRing, messagesPerRing = 3, 60

// rings has, by name, the frames with which a worker passes a message on. It waits for a RECEIPT after each list.
var rings = map[string]func(f stompclient.Frame, next string) [][]stompclient.Frame{
	"commit": func(f stompclient.Frame, next string) [][]stompclient.Frame {
		return [][]stompclient.Frame{{
			rig.Frame("BEGIN", "transaction", "t"), rig.Frame("ACK", "id", f.Get("ack"), "transaction", "t"),
			rig.Send(next, f.Body, "transaction", "t"), rig.Frame("COMMIT", "transaction", "t"),
		}}
	},
	"reject": func(f stompclient.Frame, _ string) [][]stompclient.Frame {
		return [][]stompclient.Frame{{rig.Frame("NACK", "id", f.Get("ack"), "requeue", "false")}}
	},
	"forward": func(f stompclient.Frame, next string) [][]stompclient.Frame {
		return [][]stompclient.Frame{{rig.Send(next, f.Body)}, {rig.Frame("ACK", "id", f.Get("ack"))}}
	},
}

func ringQueue(ring string, i int) string { return fmt.Sprint(ring, i%queuesPerRing) }

// TestBackupOfRings makes backups while all messages keep moving. Each backup must have each message, and only a worker
// without transactions may leave it there twice. No worker may get an error.
func TestBackupOfRings(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(*testing.T) []*testserver.Server{
		"single node": func(t *testing.T) []*testserver.Server { return []*testserver.Server{testserver.Start(t)} },
		"cluster": func(t *testing.T) []*testserver.Server {
			tier.Long(t)
			return testserver.StartCluster(t)
		},
		"external": func(t *testing.T) []*testserver.Server {
			tier.Long(t)
			args := []string{"--nats-url", testserver.NATSURLs(testserver.StartNATSCluster(t)), "--queues-max-bytes", "16MiB"}
			return []*testserver.Server{testserver.Start(t, args...), testserver.Start(t, args...)}
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := start(t)
			passCount, stop := startRings(t, nodes)
			var files []string
			for i := range tier.Pick(2, 8) {
				target := passCount.Load() + 100
				poll.True(t, "the messages move", func() bool { return passCount.Load() > target })
				files = append(files, filepath.Join(t.TempDir(), "backup.zip"))
				if out, err := runAdminCommand(nodes[i%len(nodes)], "backup", files[i]); err != nil {
					t.Fatalf("backup: %v: %s", err, out)
				}
			}
			stop()
			target := testserver.Start(t)
			for _, file := range files {
				if out, err := runAdminCommand(target, "restore", file, "--replace"); err != nil || strings.Contains(out, "unfinished") {
					t.Fatalf("restore: %v: %s", err, out)
				}
				checkRings(t, target)
			}
		})
	}
}

// startRings fills the rings and starts a worker for each queue.
func startRings(t *testing.T, nodes []*testserver.Server) (passCount *atomic.Int64, stop func()) {
	var workers sync.WaitGroup
	var isStopped atomic.Bool
	var clients []*rig.Client
	passCount = new(atomic.Int64)
	stop = func() {
		isStopped.Store(true)
		for _, c := range clients {
			_ = c.Close()
		}
		workers.Wait()
	}
	t.Cleanup(stop)
	for ring, pass := range rings {
		for i := range queuesPerRing {
			c := rig.Connect(t, nodes[i%len(nodes)].TCPAddr)
			c.Subscribe("s", "/queue/"+ringQueue(ring, i), "ack", "client-individual", "prefetch-count", "8",
				"x-dead-letter-exchange", "", "x-dead-letter-routing-key", ringQueue(ring, i+1))
			clients = append(clients, c)
			workers.Go(func() {
				err := runRingWorker(c, func(f stompclient.Frame) [][]stompclient.Frame {
					passCount.Add(1)
					return pass(f, "/queue/"+ringQueue(ring, i+1))
				})
				if !isStopped.Load() {
					t.Errorf("worker of %s: %v", ringQueue(ring, i), err)
				}
			})
		}
		c := rig.Connect(t, nodes[0].TCPAddr)
		for n := range messagesPerRing {
			c.PublishWithReceipt("/queue/"+ringQueue(ring, n), fmt.Sprint(n))
		}
	}
	return passCount, stop
}

// runRingWorker passes messages on until the connection fails.
func runRingWorker(c *rig.Client, pass func(stompclient.Frame) [][]stompclient.Frame) error {
	var steps [][]stompclient.Frame
	for isWaiting := false; ; {
		f, err := c.Read(poll.Timeout)
		switch {
		case err != nil:
			return err
		case f.Command == "MESSAGE":
			steps = append(steps, pass(f)...)
		case f.Command == "RECEIPT":
			isWaiting = false
		default:
			return fmt.Errorf("got %s", f)
		}
		if isWaiting || len(steps) == 0 {
			continue
		}
		last := &steps[0][len(steps[0])-1]
		last.Headers = append(last.Headers, stompclient.Header{Name: "receipt", Value: "r"})
		for _, f := range steps[0] {
			if err := c.Send(f); err != nil {
				return err
			}
		}
		steps = steps[1:]
		isWaiting = true
	}
}

func checkRings(t *testing.T, s *testserver.Server) {
	c := rig.Connect(t, s.TCPAddr)
	defer c.Close()
	for ring := range rings {
		counts := map[string]int{}
		for i := range queuesPerRing {
			queue := "/queue/" + ringQueue(ring, i)
			c.Subscribe(queue, queue, "browser", "true")
			for f := c.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = c.ExpectFrame("MESSAGE") {
				counts[string(f.Body)]++
			}
		}
		for n := range messagesPerRing {
			if count := counts[fmt.Sprint(n)]; count == 0 || count > 1 && ring != "forward" {
				t.Errorf("the backup has message %d of the ring %q %d times", n, ring, count)
			}
		}
	}
}
