//go:build linux

package powercut

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/evidence"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var powerCutCount = flag.Int("cuts", 0, "number of power cuts on XFS; ext4 gets two thirds as many; 0 skips all tests")

var seed = flag.Uint64("seed", rand.Uint64(), "selects the moments of the cuts and the writes that survive; the load stays random")

// cutRandom is the generator for seed.
var cutRandom *rand.Rand

func TestMain(m *testing.M) {
	flag.Parse()
	cutRandom = rand.New(rand.NewPCG(*seed, 0))
	code := m.Run()
	testserver.Clean()
	os.Exit(code)
}

// serverOnSimulatedDisk is a natstomp process whose store is on a simulated disk.
type serverOnSimulatedDisk struct {
	*disk
	srv  *testserver.Server
	stop func() // kills the server and unmounts the file system

	mountedAtDiskOp uint64 // number of disk operations before the server started
}

// startServerOnSimulatedDisk creates a file system on a simulated disk and starts natstomp on it, with args as
// more flags. It skips the test unless -cuts is set.
func startServerOnSimulatedDisk(t *testing.T, fsType, durability string, args ...string) *serverOnSimulatedDisk {
	t.Helper()
	if *powerCutCount == 0 {
		t.Skip("make powercut runs this")
	}
	t.Logf("seed %d", *seed)
	fuseDir := t.TempDir()
	d := newDisk(t, fuseDir, 400<<20)
	rig.NewFileSystem(t, fsType, filepath.Join(fuseDir, "disk"))
	return startServerOnDisk(t, d, fuseDir, durability, args...)
}

// isEncrypted reports whether the name of the test asks for an encryption key.
func isEncrypted(t *testing.T) bool { return strings.Contains(t.Name(), "encrypted") }

// launch starts natstomp in dir.
func launch(t *testing.T, dir string, args ...string) (*testserver.Server, error) {
	t.Helper()
	if isEncrypted(t) {
		args = append(args, "--nats-embedded-config-file", rig.WriteFile(t, "nats.conf", "jetstream { key: secret }"))
	}
	return testserver.Launch(dir, args...)
}

// startServerOnDisk mounts the file system on d, which newDisk has created in fuseDir, and starts natstomp on it.
func startServerOnDisk(t *testing.T, d *disk, fuseDir, durability string, args ...string) *serverOnSimulatedDisk {
	t.Helper()
	dir, unmount := rig.Mount(t, filepath.Join(fuseDir, "disk"))
	mountedAtDiskOp := d.opCount.Load()
	srv, err := launch(t, dir, append(args, "--nats-embedded-durability", durability, "--queues-max-bytes", queueMaxBytes)...)
	if err != nil {
		unmount()
		t.Fatal(err)
	}
	t.Cleanup(func() { evidence.SaveLog(t, "before the cuts", srv.Log()) })
	stop := sync.OnceFunc(func() { srv.Kill(); unmount() })
	t.Cleanup(stop) // The cleanup of the disk would wait forever for a mounted file system.
	return &serverOnSimulatedDisk{disk: d, srv: srv, stop: stop, mountedAtDiskOp: mountedAtDiskOp}
}

// TestPowerCuts checks that a power cut loses no confirmed message. It also checks that a message that is delivered
// again after the cut has the redelivered header. With durability "os", messages confirmed shortly before the cut may
// be lost.
func TestPowerCuts(t *testing.T) {
	for _, tt := range []struct {
		fsType, durability string
		allowedLossPeriod  time.Duration // how long after its RECEIPT a power cut may still lose a message
		cutCount           int
		shouldBuildBacklog bool
		hasSmallBlocks     bool
		isEncrypted        bool
	}{
		{"xfs", "fsync", 0, *powerCutCount, false, false, false},
		{"ext4", "fsync", 0, *powerCutCount * 2 / 3, false, false, false},
		// With durability "os", a power cut should lose at most the last 1 s of messages. The test allows 4 s, because
		// the machine may be busy.
		{"xfs", "os", 4 * time.Second, 12, false, false, false},
		{"ext4", "os", 4 * time.Second, 12, false, false, false},
		{"xfs", "fsync", 0, *powerCutCount / 3, true, false, false},
		{"ext4", "fsync", 0, *powerCutCount / 3, true, false, false},
		{"xfs", "fsync", 0, *powerCutCount / 2, false, true, false},
		{"ext4", "fsync", 0, *powerCutCount / 3, false, true, false},
		{"xfs", "fsync", 0, *powerCutCount / 3, false, false, true},
		{"ext4", "fsync", 0, *powerCutCount / 3, false, true, true},
	} {
		name := tt.fsType + " " + tt.durability
		if tt.shouldBuildBacklog {
			name = "backlog " + name
		}
		if tt.hasSmallBlocks {
			name += " small blocks"
		}
		if tt.isEncrypted {
			name += " encrypted"
		}
		t.Run(name, func(t *testing.T) {
			if tt.hasSmallBlocks {
				t.Setenv(testserver.SmallBlocksEnvVar, "1")
			}
			s := startServerOnSimulatedDisk(t, tt.fsType, tt.durability)
			l := &workload{disk: s.disk, srv: s.srv, allowedLossPeriod: tt.allowedLossPeriod, shouldBuildBacklog: tt.shouldBuildBacklog}
			l.run(t)
			lastDiskOp := s.opCount.Load()
			s.stop()
			if t.Failed() {
				t.Fatalf("the log of natstomp:\n%s", s.srv.LogTail(50))
			}
			var total powerCutResult
			cutPoints := chooseCutPoints(t, l, lastDiskOp, tt.cutCount)
			s.simulatePowerCuts(cutPoints, func(cutPoint uint64, survivalMode cacheSurvivalMode, content []byte) {
				r := l.checkDiskImage(t, cutPoint, content)
				t.Logf("cut after %6d operations, %s of the cache kept: %+v", cutPoint, survivalMode, r)
				total.add(r)
			})
			t.Logf("%d cuts: %+v", len(cutPoints), total)
			if tt.cutCount > 0 && total.MustSurviveCount == 0 {
				t.Error("no message had to survive, so the test proves nothing")
			}
			if tt.allowedLossPeriod > 0 && total.AllowedLossCount == 0 {
				t.Error("no recent message was lost, so the test proves nothing")
			}
		})
	}
}

// chooseCutPoints returns n random moments for power cuts, in ascending order. Each moment is a number of disk
// operations. A third of the moments are after the senders have finished. If l.shouldBuildBacklog is set, all of them
// are, and half of them closely follow a compaction. If l.allowedLossPeriod is set, it adds a cut at lastDiskOp for
// each cacheSurvivalMode.
func chooseCutPoints(t *testing.T, l *workload, lastDiskOp uint64, n int) []uint64 {
	t.Helper()
	firstDiskOp := lastDiskOp
	for _, h := range l.messageHistories {
		if h.receiptedAtDiskOp > 0 {
			firstDiskOp = min(firstDiskOp, h.receiptedAtDiskOp)
		}
	}
	cutPoints := make([]uint64, n)
	for i := range cutPoints {
		if i%3 == 0 || l.shouldBuildBacklog {
			cutPoints[i] = l.sendingEndedAtDiskOp + cutRandom.Uint64N(lastDiskOp-l.sendingEndedAtDiskOp+1)
		} else {
			cutPoints[i] = firstDiskOp + cutRandom.Uint64N(l.sendingEndedAtDiskOp-firstDiskOp+1)
		}
	}
	if l.shouldBuildBacklog {
		flushes := flushesAfterCompactions(l, lastDiskOp)
		if len(flushes) == 0 {
			t.Error("the load caused no compaction")
		}
		t.Logf("%d cuts follow a compaction", copy(cutPoints[:n/2], flushes))
	}
	if l.allowedLossPeriod > 0 { // The disk is nearly idle when that period is over, so random cuts rarely fall there.
		cutPoints = append(cutPoints, slices.Repeat([]uint64{lastDiskOp}, int(cacheSurvivalModeCount))...)
	}
	slices.Sort(cutPoints)
	return cutPoints
}

// flushesAfterCompactions returns the ends of the first flushes after each large write, in random order. Once the
// senders have finished, only a compaction writes that much. A commit of the journal takes two flushes.
func flushesAfterCompactions(l *workload, lastDiskOp uint64) (cutPoints []uint64) {
	remainingCount := 0
	for i := l.sendingEndedAtDiskOp; i < lastDiskOp; i++ {
		if size := len(l.disk.log[i].data); size >= 512<<10 {
			remainingCount = 2
		} else if size == 0 && remainingCount > 0 {
			cutPoints, remainingCount = append(cutPoints, i+1), remainingCount-1
		}
	}
	cutRandom.Shuffle(len(cutPoints), func(i, j int) { cutPoints[i], cutPoints[j] = cutPoints[j], cutPoints[i] })
	return cutPoints
}

// powerCutResult counts the effects of a power cut.
type powerCutResult struct {
	// MustSurviveCount is the number of confirmed messages that must survive the power cut.
	MustSurviveCount int
	// LostCount is the number of messages that had to survive but are missing. AllowedLossCount is the number of
	// missing messages that were confirmed so shortly before the cut that their loss is allowed.
	LostCount, AllowedLossCount int
	// AckedButRedelivered is the number of acked messages that were delivered again.
	AckedButRedelivered int
	// UnflaggedRedeliveries is the number of redeliveries without redelivered:true.
	UnflaggedRedeliveries int
	// MissingQueueCount is the number of queues that do not exist although they had a confirmed message.
	MissingQueueCount int
	// CompletedFileCount is the number of block files that lacked bytes until the journal was replayed.
	CompletedFileCount int
}

func (r *powerCutResult) add(other powerCutResult) {
	r.MustSurviveCount += other.MustSurviveCount
	r.LostCount += other.LostCount
	r.AllowedLossCount += other.AllowedLossCount
	r.AckedButRedelivered += other.AckedButRedelivered
	r.UnflaggedRedeliveries += other.UnflaggedRedeliveries
	r.MissingQueueCount += other.MissingQueueCount
	r.CompletedFileCount += other.CompletedFileCount
}

// checkDiskImage starts natstomp on the disk image that a power cut leaves after cutPoint disk operations. It reads all
// queues and counts the lost and redelivered messages.
func (l *workload) checkDiskImage(t *testing.T, cutPoint uint64, diskImage []byte) (r powerCutResult) {
	t.Helper()
	file := writeImage(t, natstest.StoreDir(t), diskImage)
	defer os.Remove(file)
	dir, unmount := rig.Mount(t, file)
	defer unmount()
	srv, err := launch(t, dir, "--nats-embedded-durability", "os", "--queues-max-bytes", queueMaxBytes)
	if !t.Failed() {
		defer keepIfFailed(t, diskImage, srv)
	}
	if err != nil {
		t.Errorf("cut after %d operations: %v", cutPoint, err)
		return r
	}
	defer srv.Kill()
	if l.allowedLossPeriod == 0 && rig.Metric(t, srv.AdminAddr, `natstomp_warnings{kind="damaged_file"}`) != "0" {
		t.Errorf("cut after %d operations: a torn write counts as damage:\n%s", cutPoint, srv.Log())
	}
	// mustSurviveByQueue lists, for each queue, the numbers of the messages that were confirmed but not acked before
	// the power cut. The value for a number is true if the message must have survived. It is false if the message was
	// confirmed so shortly before the cut that it may be lost.
	mustSurviveByQueue := make(map[int]map[int]bool)
	for number, h := range l.messageHistories {
		if h.receiptedAtDiskOp == 0 || h.receiptedAtDiskOp > cutPoint {
			continue
		}
		if mustSurviveByQueue[h.queueIndex] == nil {
			mustSurviveByQueue[h.queueIndex] = map[int]bool{}
		}
		if h.ackSentAtDiskOp == 0 || h.ackSentAtDiskOp > cutPoint {
			mustSurvive := l.mustSurvive(h, cutPoint)
			mustSurviveByQueue[h.queueIndex][number] = mustSurvive
			if mustSurvive {
				r.MustSurviveCount++
			}
		}
	}
	_, js := natstest.Connect(t, srv.NATSURL)
	for queue := range mustSurviveByQueue {
		if _, err := js.Stream(t.Context(), rig.QueueStream("powercut."+strconv.Itoa(queue))); err != nil && l.allowedLossPeriod == 0 {
			t.Logf("queue %d: %v", queue, err)
			r.MissingQueueCount++
		}
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrameWithReceipt(rig.Send(queueName(queue), "end"))
		_ = c.Close()
	}
	if isEncrypted(t) { // What the server has appended to a torn block must be readable from the disk too.
		js.Conn().Close()
		srv.Kill()
		if err := srv.Restart(); err != nil {
			t.Errorf("cut after %d operations, second start: %v", cutPoint, err)
			return r
		}
	}
	for queue := range mustSurviveByQueue {
		l.readQueue(t, srv, cutPoint, queue, mustSurviveByQueue[queue], &r)
	}
	l.readBacklogs(t, srv, cutPoint, &r)
	r.CompletedFileCount = completedFileCount(srv)
	if r.LostCount+r.UnflaggedRedeliveries+r.MissingQueueCount > 0 {
		t.Errorf("a RECEIPT was wrong, or a second delivery not flagged: %+v\n%s", r, srv.LogTail(20))
	}
	return r
}

// mustSurvive reports whether a message that was confirmed before cutPoint is too old to be lost.
func (l *workload) mustSurvive(h messageHistory, cutPoint uint64) bool {
	return l.disk.timeOfCut(cutPoint).Sub(h.receiptTime) >= l.allowedLossPeriod
}

// readQueue reads all messages of a queue and adds the lost and the redelivered messages to the counts in r.
// mustSurviveByNumber holds the numbers of the expected messages; a value of true means that the message must have
// survived the power cut. The last message of the queue must have the body "end".
func (l *workload) readQueue(t *testing.T, srv *testserver.Server, cutPoint uint64, queueIndex int, mustSurviveByNumber map[int]bool, r *powerCutResult) {
	t.Helper()
	c := rig.Connect(t, srv.TCPAddr)
	defer c.Close()
	c.SendFrame(rig.Subscribe("s", queueName(queueIndex), "ack", "client", "prefetch-count", "900"))
	for n := 1; ; n++ {
		f := c.ExpectFrame("MESSAGE")
		if string(f.Body) == "end" {
			break
		}
		number := messageNumber(f.Body)
		if number < 0 || number >= len(l.messageHistories) || !bytes.Equal(f.Body, messageBody(number, l.messageHistories[number].paddingSize)) {
			t.Errorf("cut after %d operations: queue %d has a damaged body of %d bytes: %.40q", cutPoint, queueIndex, len(f.Body), f.Body)
			continue
		}
		h := &l.messageHistories[number]
		if h.ackSentAtDiskOp > 0 && h.ackSentAtDiskOp <= cutPoint {
			r.AckedButRedelivered++
		}
		if h.deliveredAtDiskOp > 0 && h.deliveredAtDiskOp <= cutPoint && f.Get("redelivered") != "true" {
			r.UnflaggedRedeliveries++
		}
		delete(mustSurviveByNumber, number)
		if n%300 == 0 {
			c.SendCommand("ACK", "id", f.Get("ack"))
		}
	}
	for _, mustSurvive := range mustSurviveByNumber {
		if mustSurvive {
			r.LostCount++
		} else {
			r.AllowedLossCount++
		}
	}
}

// TestDiskWriteErrors makes all disk writes fail under load. It checks that senders and the readiness check report the
// failure, and that every confirmed message is on the disk.
func TestDiskWriteErrors(t *testing.T) {
	for _, fsType := range []string{"xfs", "ext4"} {
		t.Run(fsType, func(t *testing.T) {
			s := startServerOnSimulatedDisk(t, fsType, "fsync")
			l := &workload{disk: s.disk, srv: s.srv, shouldFailWrites: true}
			sendErrors := make(chan error, senderCount)
			for range senderCount {
				go func() { sendErrors <- l.send() }()
			}
			notifiedSenderCount := 0
			for range senderCount {
				if err := <-sendErrors; err != nil && strings.Contains(err.Error(), "messages cannot be stored") {
					notifiedSenderCount++
				}
			}
			if notifiedSenderCount == 0 {
				t.Error("no sender received the ERROR")
			}
			poll.Until(t, func() error {
				if text := rig.HTTPGet(t, "http://"+s.srv.AdminAddr+"/readyz?verbose"); !strings.Contains(text, "disk sync failed") {
					return fmt.Errorf("readiness says %s", text)
				}
				return nil
			})
			s.srv.Kill()
			lastOp := s.opCount.Load()
			s.failWrites.Store(false)
			s.stop()
			s.simulatePowerCuts([]uint64{lastOp}, func(cutPoint uint64, _ cacheSurvivalMode, content []byte) {
				if r := l.checkDiskImage(t, cutPoint, content); r.LostCount > 0 || r.MustSurviveCount == 0 {
					t.Errorf("false receipts: %+v", r)
				}
			})
		})
	}
}
