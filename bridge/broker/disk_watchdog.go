package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"time"
)

const (
	// maxDiskStall is how long one write and sync may take on a cluster node.
	maxDiskStall = 15 * time.Second
	// diskProbeInterval is the time between two probes. It is short enough to notice every stall of 0.3 s.
	diskProbeInterval = 200 * time.Millisecond
	// The time that a probe takes beyond normalProbeDuration is a stall. DiskStalls covers the last diskStallWindow.
	normalProbeDuration = 30 * time.Millisecond
	diskStallWindow     = time.Minute
	// A probe is measured in steps of a tenth of its duration so far, within these limits.
	minProbeStep, maxProbeStep = 10 * time.Millisecond, time.Second
)

// ErrDiskHangs means that the disk of a cluster node no longer responds.
var ErrDiskHangs = fmt.Errorf("the disk has not completed a write for %v; repair it, then restart the node", maxDiskStall)

// DiskHangs returns a channel that is closed when the disk of a cluster node hangs. The process must then exit. The
// embedded server cannot stop without its disk, and its Raft heartbeats keep the other nodes from replacing it.
func (b *Broker) DiskHangs() <-chan struct{} { return b.diskFailed.Done() }

// DiskStalls returns the sum and the longest of the stalls of a cluster node's disk in the last minute, including one
// that has not ended. It does not block.
func (b *Broker) DiskStalls() (total, longest time.Duration) { return b.cluster.diskStalls.sum() }

// startDiskWatchdog watches the disk until b.stopDiskWatchdog is called.
func (b *Broker) startDiskWatchdog() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	b.stopDiskWatchdog = func() { cancel(); <-done }
	go func() {
		defer close(done)
		if awaitHang(ctx, b.probeDisk, &b.cluster.diskStalls) {
			b.failDisk(ErrDiskHangs)
		}
	}()
}

// probeDisk overwrites one byte synchronously. Only the first call needs free space.
func (b *Broker) probeDisk() error {
	f, err := os.OpenFile(filepath.Join(b.storeDir, "natstomp-probe"), os.O_CREATE|os.O_WRONLY|syncWriteFlag, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n")
	return errors.Join(err, f.Close())
}

// awaitHang calls probe periodically until ctx is done. Once a call has succeeded, awaitHang records the stalls of the
// later ones. It returns true if one takes maxDiskStall, and abandons that call. An error is not a hang.
func awaitHang(ctx context.Context, probe func() error, stalls *stallHistory) bool {
	for hasSucceeded := false; ; {
		startedAt := time.Now()
		result := make(chan error, 1)
		go func() { result <- probe() }()
		// Steps are counted instead of timed, so that neither a pause of the process nor a busy CPU looks like a stall.
		for waited := time.Duration(0); result != nil; {
			step := min(max(minProbeStep, waited/10), maxProbeStep)
			select {
			case err := <-result:
				hasSucceeded = hasSucceeded || err == nil
				result = nil
			case <-time.After(step):
				// A goroutine that returns from a system call waits behind all others for a CPU, but one that a timer
				// wakes does not. This gives the probe its turn.
				runtime.Gosched()
				waited += step
				if hasSucceeded && waited > normalProbeDuration {
					stalls.record(startedAt, waited-normalProbeDuration)
				}
				if waited >= maxDiskStall && (hasSucceeded || ctx.Err() != nil) {
					return hasSucceeded
				}
			}
		}
		select {
		case <-time.After(diskProbeInterval):
		case <-ctx.Done():
			return false
		}
	}
}

// stallHistory holds the recent stalls of a disk. Its methods are safe for concurrent use.
type stallHistory struct {
	mu              sync.Mutex
	durationByStart map[time.Time]time.Duration
}

// record adds a stall, or updates its duration.
func (h *stallHistory) record(startedAt time.Time, duration time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.durationByStart == nil {
		h.durationByStart = map[time.Time]time.Duration{}
	}
	h.durationByStart[startedAt] = duration
}

// sum drops the stalls that have ended before diskStallWindow, and returns the sum and the longest of the others.
func (h *stallHistory) sum() (total, longest time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for startedAt, duration := range h.durationByStart {
		if time.Since(startedAt) > duration+diskStallWindow {
			delete(h.durationByStart, startedAt)
			continue
		}
		total += duration
		longest = max(longest, duration)
	}
	return total, longest
}
