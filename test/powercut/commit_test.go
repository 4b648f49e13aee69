//go:build linux

package powercut

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	workerCount      = 4
	jobsPerWorker    = 120
	messagesPerQueue = 20 // number of messages that a transaction sends to each queue

	// A third of the cuts come within opsAfterNewBlock disk operations after a queue has started a new block file. The
	// new file may then be on disk while the end of the previous one is not.
	opsAfterNewBlock = 20

	// Each job runs two transactions. The first acks the job's message from inputQueue and sends to firstOutputQueue
	// and secondOutputQueue. The second sends only to singleQueueTxOutput.
	inputQueue, firstOutputQueue, secondOutputQueue, singleQueueTxOutput = "/queue/in", "/queue/left", "/queue/right", "/queue/alone"
)

// TestCommitsOverPowerCuts cuts the power during transactions on one queue and on several queues. It checks that each
// transaction is stored completely or not at all, that every confirmed transaction is stored, and that the
// transactions of each worker keep their order.
func TestCommitsOverPowerCuts(t *testing.T) {
	for _, name := range []string{"xfs", "ext4", "xfs small blocks", "ext4 small blocks", "xfs small blocks encrypted"} {
		t.Run(name, func(t *testing.T) {
			fsType, hasSmallBlocks := strings.Fields(name)[0], strings.Contains(name, " small blocks")
			minNewBlocks := 1
			if hasSmallBlocks {
				t.Setenv(testserver.SmallBlocksEnvVar, "1")
				minNewBlocks = 30
			}
			s := startServerOnSimulatedDisk(t, fsType, "fsync")
			c := rig.Connect(t, s.srv.TCPAddr)
			for job := range workerCount * jobsPerWorker {
				c.Publish(inputQueue, fmt.Sprint(job))
			}
			c.ExpectIdle()
			firstDiskOp, receiptedAtDiskOp := s.opCount.Load(), make([]uint64, workerCount*jobsPerWorker)
			jobsByWorker := make([][]int, workerCount)
			stopWatching := s.watchNewBlocks(firstOutputQueue)
			var workers sync.WaitGroup
			for worker := range workerCount {
				workers.Go(func() {
					for range jobsPerWorker {
						job, err := processJob(s.srv)
						if err != nil {
							t.Error(err)
							return
						}
						receiptedAtDiskOp[job], jobsByWorker[worker] = s.opCount.Load(), append(jobsByWorker[worker], job)
					}
				})
			}
			workers.Wait()
			cutPoints := make([]uint64, *powerCutCount/2)
			for i := range cutPoints {
				cutPoints[i] = firstDiskOp + rand.Uint64N(s.opCount.Load()-firstDiskOp+1)
			}
			newBlockOps := stopWatching()
			if len(newBlockOps) < minNewBlocks {
				t.Fatalf("the queue started %d new blocks, want at least %d", len(newBlockOps), minNewBlocks)
			}
			for i := range len(cutPoints) / 3 {
				cutPoints[i] = min(newBlockOps[i%len(newBlockOps)]+rand.Uint64N(opsAfterNewBlock), s.opCount.Load())
			}
			slices.Sort(cutPoints)
			s.stop()
			s.simulatePowerCuts(cutPoints, func(cutPoint uint64, _ cacheSurvivalMode, diskImage []byte) {
				checkCommits(t, cutPoint, diskImage, receiptedAtDiskOp, jobsByWorker)
			})
		})
	}
}

// watchNewBlocks notes the number of disk operations whenever a queue starts another block file. The returned function
// stops watching and returns those numbers.
func (s *serverOnSimulatedDisk) watchNewBlocks(queue string) (stop func() []uint64) {
	dir := filepath.Join(natstest.StreamDir(s.srv.StoreDir(), rig.QueueStream(filepath.Base(queue))), "msgs")
	result := make(chan []uint64)
	go func() {
		var ops []uint64
		for {
			opCount := s.opCount.Load()
			select {
			case result <- ops:
				return
			case <-time.After(time.Millisecond):
			}
			if _, err := os.Stat(filepath.Join(dir, fmt.Sprint(len(ops)+2, ".blk"))); err == nil {
				ops = append(ops, opCount)
			}
		}
	}()
	return func() []uint64 { return <-result }
}

// processJob runs both transactions for one job and returns the job's number.
func processJob(srv *testserver.Server) (jobNumber int, err error) {
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if err := c.Send(rig.Subscribe("s", inputQueue, "ack", "client-individual", "prefetch-count", "1")); err != nil {
		return 0, err
	}
	jobMessage, err := c.Expect("MESSAGE", poll.Timeout)
	if err != nil {
		return 0, err
	}
	sendFrames := func(queue string) []stompclient.Frame {
		return slices.Repeat([]stompclient.Frame{rig.Send(queue, fmt.Sprintf("%s|%1000s", jobMessage.Body, ""), "transaction", "t")}, messagesPerQueue)
	}
	txFrame := func(command string, headerPairs ...string) []stompclient.Frame {
		return []stompclient.Frame{rig.Frame(command, append(headerPairs, "transaction", "t")...)}
	}
	for _, f := range slices.Concat(
		txFrame("BEGIN"), txFrame("ACK", "id", jobMessage.Get("ack")), sendFrames(firstOutputQueue), sendFrames(secondOutputQueue), txFrame("COMMIT"),
		txFrame("BEGIN"), sendFrames(singleQueueTxOutput), txFrame("COMMIT", "receipt", "both"),
	) {
		if err := c.Send(f); err != nil {
			return 0, err
		}
	}
	f, err := c.Read(poll.Timeout)
	// The MESSAGE of the next job may arrive before the RECEIPT. Skip that MESSAGE; the server requeues it when the
	// connection closes.
	if f.Command == "MESSAGE" {
		f, err = c.Read(poll.Timeout)
	}
	if err == nil && f.Command != "RECEIPT" {
		err = fmt.Errorf("%w: %s", errNotConfirmed, f)
	}
	return messageNumber(jobMessage.Body), err
}

// checkCommits starts natstomp on the disk image that a power cut leaves after cutPoint disk operations. It checks how
// many messages of each job are in each queue, and their order.
func checkCommits(t *testing.T, cutPoint uint64, diskImage []byte, receiptedAtDiskOp []uint64, jobsByWorker [][]int) {
	t.Helper()
	file := writeImage(t, natstest.StoreDir(t), diskImage)
	defer os.Remove(file)
	dir, unmount := rig.Mount(t, file)
	defer unmount()
	srv, err := launch(t, dir, "--queues-max-bytes", "30MiB")
	if !t.Failed() {
		defer keepIfFailed(t, diskImage, srv)
	}
	if err != nil {
		t.Errorf("cut after %d operations: %v", cutPoint, err)
		return
	}
	defer srv.Kill()
	c := rig.Connect(t, srv.TCPAddr)
	queueNames, messageCountsByJob := []string{inputQueue, firstOutputQueue, secondOutputQueue, singleQueueTxOutput}, make([][4]int, len(receiptedAtDiskOp))
	for i, queue := range queueNames {
		c.SendFrame(rig.Subscribe(queue, queue, "browser", "true"))
		var jobs []int // one for each message
		for f := c.ExpectFrame("MESSAGE"); f.Get("browser") != "end"; f = c.ExpectFrame("MESSAGE") {
			jobs = append(jobs, messageNumber(f.Body))
			messageCountsByJob[messageNumber(f.Body)][i]++
		}
		for _, processed := range jobsByWorker {
			var positions []int
			for _, job := range jobs {
				if position := slices.Index(processed, job); position >= 0 {
					positions = append(positions, position)
				}
			}
			if queue != inputQueue && !slices.IsSorted(positions) {
				t.Errorf("cut after %d operations: %s has a worker's jobs in the order %v", cutPoint, queue, slices.Compact(positions))
			}
		}
	}
	for job, got := range messageCountsByJob {
		want := [][4]int{{0, messagesPerQueue, messagesPerQueue, messagesPerQueue}}
		if receiptedAtDiskOp[job] > cutPoint {
			want = append(want, [4]int{0, messagesPerQueue, messagesPerQueue, 0}, [4]int{1, 0, 0, 0})
		}
		if !slices.Contains(want, got) {
			t.Errorf("cut after %d operations: job %d is %v times in %v, want one of %v", cutPoint, job, got, queueNames, want)
		}
	}
}
