//go:build linux

package bench_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// BenchmarkBackupPause measures the pause of a backup, with durability "fsync". Each iteration is one backup.
//
// The store has messages of 1 KiB, spread over queues that nobody reads. Eight workers keep passing messages round a
// ring of the same number of further queues, each in a transaction with an ACK and a SEND. The metrics are medians:
//   - pause_ms: the pause according to the server's log
//   - longest_wait_ms: the longest wait for the RECEIPT of a COMMIT during a backup
//   - usual_longest_wait_ms: the same during an equally long time without a backup
func BenchmarkBackupPause(b *testing.B) {
	for _, nodeCount := range []int{1, 3} {
		for _, size := range []struct{ queues, mebibytes int }{{4, 1}, {4, 500}, {200, 1}, {200, 500}} {
			b.Run(fmt.Sprintf("nodes=%d/queues=%d/MiB=%d", nodeCount, size.queues, size.mebibytes), func(b *testing.B) {
				if isSmokeRun() && (nodeCount > 1 || size.queues > 4 || size.mebibytes > 1) {
					b.Skip("too large for a smoke run")
				}
				start := testserver.StartCluster
				if nodeCount == 1 {
					start = func(tb testing.TB, args ...string) []*testserver.Server {
						return []*testserver.Server{testserver.Start(tb, args...)}
					}
				}
				nodes := start(b, "--nats-embedded-durability", "fsync", "--log-level", "info")
				fillQueues(b, nodes[0], size.queues/2, size.mebibytes<<10)
				measureBackups(b, nodes[0], startRingWorkers(b, nodes, size.queues/2))
			})
		}
	}
}

func fillQueues(b *testing.B, node *testserver.Server, queueCount, messageCount int) {
	c := rig.Connect(b, node.TCPAddr)
	body, random := make([]byte, 1<<10), rand.NewChaCha8([32]byte{})
	for i := range messageCount {
		_, _ = random.Read(body) // It never fails.
		f := rig.Send(fmt.Sprint("/queue/stored.", i*queueCount/messageCount), body, "content-length", strconv.Itoa(len(body)))
		if (messageCount-i)%1000 == 1 {
			c.SendFrameWithReceipt(f)
		} else {
			c.SendFrame(f)
		}
	}
}

// startRingWorkers returns a function that reports the longest wait for a RECEIPT since its previous call.
func startRingWorkers(b *testing.B, nodes []*testserver.Server, queueCount int) (takeLongestWait func() time.Duration) {
	const workerCount, messagesPerQueue = 8, 4
	var (
		workers   sync.WaitGroup
		isStopped atomic.Bool
		mu        sync.Mutex
		longest   time.Duration // guarded by mu
	)
	queueName := func(i int) string { return fmt.Sprint("/queue/ring.", i%queueCount) }
	producer := rig.Connect(b, nodes[0].TCPAddr)
	for i := range max(queueCount, workerCount) * messagesPerQueue {
		producer.PublishWithReceipt(queueName(i), "job")
	}
	b.Cleanup(workers.Wait)
	for w := range workerCount {
		c := rig.Connect(b, nodes[w%len(nodes)].TCPAddr)
		b.Cleanup(func() {
			isStopped.Store(true)
			_ = c.Close()
		})
		for i := w; i < max(queueCount, workerCount); i += workerCount {
			c.SendFrame(rig.Subscribe(strconv.Itoa(i), queueName(i), "ack", "client-individual", "prefetch-count", "1"))
		}
		workers.Go(func() {
			err := passMessagesOn(c, queueName, func(wait time.Duration) {
				mu.Lock()
				defer mu.Unlock()
				longest = max(longest, wait)
			})
			if !isStopped.Load() {
				b.Error(err)
			}
		})
	}
	return func() time.Duration {
		mu.Lock()
		defer mu.Unlock()
		wait := longest
		longest = 0
		return wait
	}
}

// passMessagesOn sends each message to the queue after that of its subscription, one transaction at a time.
func passMessagesOn(c *rig.Client, queueName func(int) string, recordWait func(time.Duration)) error {
	var transactions [][]byte
	var sentAt time.Time // zero unless a RECEIPT is due
	for {
		f, err := c.Read(time.Minute)
		switch {
		case err != nil:
			return err
		case f.Command == "MESSAGE":
			i, _ := strconv.Atoi(f.Get("subscription")) // The IDs are numbers.
			transactions = append(transactions, fmt.Appendf(nil, "BEGIN\ntransaction:t\n\n\x00ACK\nid:%s\ntransaction:t\n\n\x00"+
				"SEND\ndestination:%s\ntransaction:t\n\njob\x00COMMIT\ntransaction:t\nreceipt:r\n\n\x00", f.Get("ack"), queueName(i+1)))
		case f.Command == "RECEIPT":
			recordWait(time.Since(sentAt))
			sentAt = time.Time{}
		default:
			return fmt.Errorf("got %s", f)
		}
		if sentAt.IsZero() && len(transactions) > 0 {
			sentAt = time.Now()
			if err := c.Write(transactions[0]); err != nil {
				return err
			}
			transactions = slices.Delete(transactions, 0, 1)
		}
	}
}

var loggedPause = regexp.MustCompile(`paused the clients for a backup.*duration_ms\W+(\d+)`)

func measureBackups(b *testing.B, node *testserver.Server, takeLongestWait func() time.Duration) {
	var waits, usualWaits, pauses []float64
	if !isSmokeRun() {
		time.Sleep(5 * time.Second) // The number of redo records has then stopped growing.
	}
	for b.Loop() {
		takeLongestWait()
		start := time.Now()
		downloadBackup(b, node)
		time.Sleep(100 * time.Millisecond) // The RECEIPTs of the paused COMMITs arrive.
		waits = append(waits, takeLongestWait().Seconds()*1000)
		duration := time.Since(start)
		b.StopTimer()
		time.Sleep(duration)
		usualWaits = append(usualWaits, takeLongestWait().Seconds()*1000)
		b.StartTimer()
	}
	poll.True(b, "the pauses are logged", func() bool { return len(loggedPause.FindAllString(node.Log(), -1)) >= len(waits) })
	for _, match := range loggedPause.FindAllStringSubmatch(node.Log(), -1) {
		pause, _ := strconv.ParseFloat(match[1], 64) // The pattern matches only numbers.
		pauses = append(pauses, pause)
	}
	b.ReportMetric(median(pauses), "pause_ms")
	b.ReportMetric(median(waits), "longest_wait_ms")
	b.ReportMetric(median(usualWaits), "usual_longest_wait_ms")
}

func downloadBackup(b *testing.B, node *testserver.Server) {
	request, err := http.NewRequestWithContext(b.Context(), http.MethodPost, "http://"+node.AdminAddr+"/api/v1/backup", nil)
	if err != nil {
		b.Fatal(err)
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		b.Fatal(err)
	}
	defer response.Body.Close()
	if _, err := io.Copy(io.Discard, response.Body); err != nil || response.StatusCode != http.StatusOK {
		b.Fatalf("backup: %s, %v\n%s", response.Status, err, node.LogTail(10))
	}
}
