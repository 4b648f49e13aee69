package broker

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"
)

// maxDiskStall is how long one write and sync may take on a cluster node.
const maxDiskStall = 15 * time.Second

// ErrDiskHangs means that the disk of a cluster node no longer responds.
var ErrDiskHangs = fmt.Errorf("the disk has not completed a write for %v; repair it, then restart the node", maxDiskStall)

// DiskHangs returns a channel that is closed when the disk of a cluster node hangs. The process must then exit. The
// embedded server cannot stop without its disk, and its Raft heartbeats keep the other nodes from replacing it.
func (b *Broker) DiskHangs() <-chan struct{} { return b.diskFailed.Done() }

// startDiskWatchdog watches the disk until b.stopDiskWatchdog is called.
func (b *Broker) startDiskWatchdog() {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	b.stopDiskWatchdog = func() { cancel(); <-done }
	go func() {
		defer close(done)
		if awaitHang(ctx, b.probeDisk) {
			b.failDisk(ErrDiskHangs)
		}
	}()
}

// probeDisk overwrites one byte and syncs it. Only the first call needs free space.
func (b *Broker) probeDisk() error {
	f, err := os.OpenFile(filepath.Join(b.storeDir, "natstomp-probe"), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString("\n")
	return errors.Join(err, f.Sync(), f.Close())
}

// awaitHang calls probe periodically until ctx is done. Once a call has succeeded, awaitHang returns true if another
// one takes maxDiskStall, and abandons that call. An error is not a hang.
func awaitHang(ctx context.Context, probe func() error) bool {
	for hasSucceeded := false; ; {
		result := make(chan error, 1)
		go func() { result <- probe() }()
		// Intervals are counted instead of timed, so that a pause of the process counts as only one.
		for stall := time.Duration(0); result != nil; {
			select {
			case err := <-result:
				hasSucceeded, result = hasSucceeded || err == nil, nil
			case <-time.After(diskCheckInterval):
				if stall += diskCheckInterval; stall >= maxDiskStall && (hasSucceeded || ctx.Err() != nil) {
					return hasSucceeded
				}
			}
		}
		select {
		case <-time.After(diskCheckInterval):
		case <-ctx.Done():
			return false
		}
	}
}
