//go:build linux

package powercut

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	// The first compactedQueueCount queues keep one old message. The others hold at most one recent message.
	smallQueueCount, compactedQueueCount = 40, 8
	// messagesPerSmallQueue is enough to fill the journal twice.
	messagesPerSmallQueue = 100
)

// TestSmallQueuesOverPowerCuts is like TestPowerCuts, for many queues that are nearly empty. It cuts the power at
// random, and during compactions, checkpoints of the journal and a replay of the journal.
func TestSmallQueuesOverPowerCuts(t *testing.T) {
	for _, name := range []string{"xfs", "ext4", "xfs small blocks", "ext4 small blocks"} {
		t.Run(name, func(t *testing.T) {
			fsType, hasSmallBlocks := strings.CutSuffix(name, " small blocks")
			duration, largeBodySize := 12*time.Second, 900<<10
			if hasSmallBlocks { // JetStream compacts such blocks only periodically, first after 30 to 60 s.
				t.Setenv(testserver.SmallBlocksEnvVar, "1")
				duration, largeBodySize = time.Minute, 100<<10
			}
			s := startServerOnSimulatedDisk(t, fsType, "fsync")
			l, firstDiskOp := &workload{disk: s.disk, srv: s.srv}, s.opCount.Load()
			compactions := l.runSmallQueues(t, duration, largeBodySize)
			lastDiskOp := s.opCount.Load()
			s.stop()
			checkpoints := s.findNewLaps(firstDiskOp)
			if t.Failed() || len(checkpoints) == 0 {
				t.Fatalf("the load failed or caused no checkpoint:\n%s", s.srv.LogTail(50))
			}
			var cutPoints []uint64
			cutsPerKind := max(*powerCutCount/12, 2)
			for i := range cutsPerKind {
				// A checkpoint writes about once for each queue before it starts the new lap.
				lap, compaction := checkpoints[rand.IntN(len(checkpoints))], compactions[i%len(compactions)]
				nearLap := []uint64{s.afterFlushes(lap, 1), lap - rand.Uint64N(smallQueueCount), lap + 1, s.afterFlushes(lap, 3)}
				cutPoints = append(cutPoints, firstDiskOp+rand.Uint64N(lastDiskOp-firstDiskOp), nearLap[i%len(nearLap)],
					s.afterFlushes(compaction, 2), s.afterFlushes(compaction, []int{3, 4, 1}[i%3]))
			}
			slices.Sort(cutPoints)
			var total powerCutResult
			hasCutReplay := false
			s.simulatePowerCuts(cutPoints, func(cutPoint uint64, survivalMode cacheSurvivalMode, content []byte) {
				r := l.checkDiskImage(t, cutPoint, content)
				t.Logf("cut after %6d operations, %s of the cache kept: %+v", cutPoint, survivalMode, r)
				total.add(r)
				if !hasCutReplay && r.CompletedFileCount >= smallQueueCount/8 {
					hasCutReplay = true
					total.add(l.cutDuringReplay(t, cutPoint, content, cutsPerKind))
				}
			})
			t.Logf("checkpoints at %d, compactions at %d: %+v", checkpoints, compactions, total)
			if !hasCutReplay {
				t.Error("no replay completed several files, so the test proves nothing")
			}
		})
	}
}

// findNewLaps returns the positions in the log, from firstDiskOp on, of the writes that give the journal a new lap ID.
func (d *disk) findNewLaps(firstDiskOp uint64) (positions []uint64) {
	var lapID []byte
	for i, op := range d.log {
		if _, rest, found := bytes.Cut(op.data, []byte("natstomp journal")); found && !bytes.Equal(rest[:8], lapID) {
			if lapID = rest[:8]; uint64(i) >= firstDiskOp {
				positions = append(positions, uint64(i))
			}
		}
	}
	return positions
}

// afterFlushes returns the cut point that is n flushes after cutPoint, or the end of the log.
func (d *disk) afterFlushes(cutPoint uint64, n int) uint64 {
	for ; n > 0 && cutPoint < uint64(len(d.log)); cutPoint++ {
		if d.log[cutPoint].data == nil {
			n--
		}
	}
	return cutPoint
}

// completedFileCount returns the number of files that srv has completed from the journal, according to its log.
func completedFileCount(srv *testserver.Server) (n int) {
	if match := regexp.MustCompile(`completed_files\W+(\d+)`).FindStringSubmatch(srv.Log()); match != nil {
		n, _ = strconv.Atoi(match[1])
	}
	return n
}

// cutDuringReplay starts natstomp on the image that the cut at firstCut has left, and checks n cuts of that start. They
// are spread over the time until the next journal is on disk.
func (l *workload) cutDuringReplay(t *testing.T, firstCut uint64, diskImage []byte, n int) (total powerCutResult) {
	t.Helper()
	fuseDir := t.TempDir()
	d := newDisk(t, fuseDir, int64(len(diskImage)))
	_, _ = d.Write(t.Context(), nil, diskImage, 0)
	_ = d.Fsync(t.Context(), nil, 0)
	s := startServerOnDisk(t, d, fuseDir, "fsync")
	s.stop()
	laps := d.findNewLaps(s.mountedAtDiskOp)
	if len(laps) == 0 {
		t.Fatalf("the server started no journal:\n%s", s.srv.Log())
	}
	cutPoints := make([]uint64, n)
	for i := range cutPoints {
		cutPoints[i] = s.mountedAtDiskOp + (d.afterFlushes(laps[0], 1)-s.mountedAtDiskOp)*uint64(i+1)/uint64(n)
	}
	d.simulatePowerCuts(cutPoints, func(cutPoint uint64, survivalMode cacheSurvivalMode, content []byte) {
		r := l.checkDiskImage(t, firstCut, content)
		t.Logf("  second cut after %3d operations, %s of the cache kept: %+v", cutPoint-s.mountedAtDiskOp, survivalMode, r)
		total.add(r)
	})
	return total
}

// runSmallQueues generates the load for about duration. It returns the number of disk operations at each compaction.
// The compactions fall into the second half of the load.
func (l *workload) runSmallQueues(t *testing.T, duration time.Duration, largeBodySize int) (compactions []uint64) {
	t.Helper()
	_, js := natstest.Connect(t, l.srv.NATSURL)
	compactions = make([]uint64, compactedQueueCount)
	var clients sync.WaitGroup
	defer clients.Wait()
	var compactedCount atomic.Int64
	for i := range smallQueueCount {
		q := &smallQueue{load: l, index: i, sender: rig.Connect(t, l.srv.TCPAddr), consumer: rig.Connect(t, l.srv.TCPAddr)}
		q.consumer.Subscribe("s", queueName(i), "ack", "client-individual", "prefetch-count", "100")
		clients.Go(func() {
			var err error
			if i < compactedQueueCount {
				compactions[i], err = q.causeCompaction(t, js, largeBodySize)
				compactedCount.Add(1)
			} else {
				err = q.passMessages(duration / messagesPerSmallQueue)
			}
			if err != nil {
				t.Errorf("queue %d: %v", i, err)
			}
		})
	}
	time.Sleep(duration / 2)
	for compactedCount.Load() < compactedQueueCount && !t.Failed() {
		l.commitJournal(t, 200*time.Millisecond)
	}
	return compactions
}

// smallQueue is the sender and the consumer of one queue.
type smallQueue struct {
	load             *workload
	index            int
	sender, consumer *rig.Client
}

// sendAndReceive sends a message, waits for its RECEIPT, and receives it.
func (q *smallQueue) sendAndReceive(size int, headerPairs ...string) (stompclient.Frame, error) {
	number, body := q.load.addMessage(q.index, size)
	if err := q.sender.Confirm(rig.Send(queueName(q.index), body, headerPairs...), poll.Timeout); err != nil {
		return stompclient.Frame{}, err
	}
	q.load.recordEvent(number, func(h *messageHistory) *uint64 {
		h.receiptTime = time.Now()
		return &h.receiptedAtDiskOp
	})
	defer q.load.recordEvent(number, func(h *messageHistory) *uint64 { return &h.deliveredAtDiskOp })
	return q.consumer.Expect("MESSAGE", poll.Timeout)
}

func (q *smallQueue) ack(message stompclient.Frame, wantsReceipt bool) error {
	q.load.recordEvent(messageNumber(message.Body), func(h *messageHistory) *uint64 { return &h.ackSentAtDiskOp })
	ack := stompclient.New("ACK", "id", message.Get("ack"))
	if wantsReceipt {
		return q.consumer.Confirm(ack, poll.Timeout)
	}
	return q.consumer.Send(ack)
}

// passMessages sends one message at a time, and acks it after averageAckDelay. A few messages are too large for the
// journal. A confirmed ack or a long pause sometimes empties the stream, so that JetStream replaces its block.
func (q *smallQueue) passMessages(averageAckDelay time.Duration) error {
	for range messagesPerSmallQueue {
		size := rand.IntN([]int{500, 60_000}[rand.IntN(2)])
		if rand.IntN(100) == 0 {
			size = rand.IntN(1_500_000)
		}
		message, err := q.sendAndReceive(size)
		if err != nil {
			return err
		}
		time.Sleep(rand.N(2 * averageAckDelay))
		if err := q.ack(message, q.index%4 == 0 && rand.IntN(2) == 0); err != nil {
			return err
		}
		if q.index%4 == 1 && rand.IntN(30) == 0 {
			time.Sleep(1500 * time.Millisecond)
		}
	}
	return nil
}

// causeCompaction leaves a message unacked, fills its block with large messages, and acks those. Half of the queues get
// them from a native publisher, for which natstomp syncs only once a second. It returns the number of disk operations
// just before JetStream replaced the block.
func (q *smallQueue) causeCompaction(t *testing.T, js jetstream.JetStream, largeBodySize int) (uint64, error) {
	t.Helper()
	channel := fmt.Sprint("powercut.", q.index)
	dir := filepath.Join(natstest.StreamDir(q.load.srv.StoreDir(), rig.QueueStream(channel)), "msgs")
	_, sendErr := q.sendAndReceive(averageBodySize, slowWriteMarker, "true")
	block, err := os.Stat(filepath.Join(dir, "1.blk"))
	err = errors.Join(sendErr, err)
	time.Sleep(time.Duration(7+q.index) * time.Second) // One queue at a time, so that its block fills quickly.
	var messages []stompclient.Frame
	for isFull := false; !isFull && err == nil; {
		var message stompclient.Frame
		if q.index%2 == 0 {
			message, err = q.sendAndReceive(largeBodySize)
		} else {
			_, body := q.load.addMessage(q.index, largeBodySize)
			if _, err = js.Publish(t.Context(), "stomp.queue."+channel, body); err == nil {
				message, err = q.consumer.Expect("MESSAGE", poll.Timeout)
			}
		}
		_, statErr := os.Stat(filepath.Join(dir, "2.blk"))
		messages, isFull = append(messages, message), statErr == nil
	}
	opCount := q.load.disk.opCount.Load()
	// An ack of the last message would start a third block. With two small blocks, only spare files guard the queue.
	for ; len(messages) > 1 && err == nil; messages = messages[1:] {
		err = q.ack(messages[0], false)
	}
	for start := time.Now(); err == nil && time.Since(start) < 2*time.Minute; time.Sleep(2 * time.Millisecond) {
		nextOpCount := q.load.disk.opCount.Load()
		if info, err := os.Stat(filepath.Join(dir, "1.blk")); err != nil || !os.SameFile(block, info) {
			return opCount, err
		}
		opCount = nextOpCount
	}
	return 0, errors.Join(errors.New("the load caused no compaction"), err)
}
