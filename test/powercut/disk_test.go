//go:build linux

package powercut

import (
	"bytes"
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// disk is a simulated block device. A FUSE file system serves it as a single file, which the test attaches to a loop
// device and mounts.
type disk struct {
	fs.Inode
	failWrites atomic.Bool   // makes every write fail with EIO
	opCount    atomic.Uint64 // number of operations so far

	mu      sync.Mutex
	content []byte          // guarded by mu
	log     []diskOperation // guarded by mu
}

// diskOperation is a write or a flush in the log of the simulated disk. A flush has no data. A flush makes all writes
// durable that were logged before the flush started.
type diskOperation struct {
	time   time.Time
	data   []byte
	offset int64
	// flushedOpCount is set only for a flush. It is the number of operations that were logged before the flush started.
	flushedOpCount uint64
}

var _ fs.NodeWriter = (*disk)(nil)

// newDisk creates a disk as the file "disk" in dir. It is unmounted when the test ends.
func newDisk(t *testing.T, dir string, size int64) *disk {
	t.Helper()
	d := &disk{content: make([]byte, size)}
	root := &rootDir{disk: d}
	srv, err := fs.Mount(dir, root, &fs.Options{MountOptions: fuse.MountOptions{
		DirectMount: true, FsName: "powercut", MaxWrite: 1 << 20, DisableSplice: true,
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := srv.Unmount(); err != nil {
			t.Error(err)
		}
		srv.Wait()
	})
	return d
}

type rootDir struct {
	fs.Inode
	disk *disk
}

// OnAdd implements fs.NodeOnAdder.
func (r *rootDir) OnAdd(ctx context.Context) {
	r.AddChild("disk", r.NewPersistentInode(ctx, r.disk, fs.StableAttr{Mode: syscall.S_IFREG}), true)
}

// Getattr implements fs.NodeGetattrer.
func (d *disk) Getattr(_ context.Context, _ fs.FileHandle, out *fuse.AttrOut) syscall.Errno {
	out.Mode, out.Size = syscall.S_IFREG|0o600, uint64(len(d.content))
	return 0
}

// Setattr implements fs.NodeSetattrer. It ignores all changes, including those of the size.
func (d *disk) Setattr(ctx context.Context, f fs.FileHandle, _ *fuse.SetAttrIn, out *fuse.AttrOut) syscall.Errno {
	return d.Getattr(ctx, f, out)
}

// Open implements fs.NodeOpener.
func (d *disk) Open(context.Context, uint32) (fs.FileHandle, uint32, syscall.Errno) {
	return nil, fuse.FOPEN_DIRECT_IO, 0
}

// Read implements fs.NodeReader.
func (d *disk) Read(_ context.Context, _ fs.FileHandle, dest []byte, offset int64) (fuse.ReadResult, syscall.Errno) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return fuse.ReadResultData(dest[:copy(dest, d.content[min(offset, int64(len(d.content))):])]), 0
}

// slowWriteMarker delays a write that has it in its first block. The file system then has time to commit the rename of
// a file whose data is still being written.
const slowWriteMarker = "slow-write"

// Write implements fs.NodeWriter.
func (d *disk) Write(_ context.Context, _ fs.FileHandle, data []byte, offset int64) (uint32, syscall.Errno) {
	if d.failWrites.Load() {
		return 0, syscall.EIO
	}
	if bytes.Contains(data[:min(len(data), blockSize)], []byte(slowWriteMarker)) {
		time.Sleep(30 * time.Millisecond)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	copy(d.content[offset:], data)
	d.log = append(d.log, diskOperation{time: time.Now(), data: append([]byte(nil), data...), offset: offset})
	d.opCount.Add(1)
	return uint32(len(data)), 0
}

// Fsync implements fs.NodeFsyncer.
func (d *disk) Fsync(context.Context, fs.FileHandle, uint32) syscall.Errno {
	flushedOpCount := d.opCount.Load()
	d.mu.Lock()
	defer d.mu.Unlock()
	d.log = append(d.log, diskOperation{time: time.Now(), flushedOpCount: flushedOpCount})
	d.opCount.Add(1)
	return 0
}

// timeOfCut returns the latest time at which the power can fail after cutPoint operations. The disk stays as it is
// until its next operation.
func (d *disk) timeOfCut(cutPoint uint64) time.Time {
	return d.log[min(int(cutPoint), len(d.log)-1)].time
}

// blockSize is the number of bytes that the disk writes atomically.
const blockSize = 4096

// cacheSurvivalMode says how much of the data in the disk's write cache survives a power cut.
type cacheSurvivalMode int

const (
	keepNoCachedWrites cacheSurvivalMode = iota
	keepHalfOfCachedWrites
	// keepHalfOfCachedWritesAlias behaves like keepHalfOfCachedWrites. The simulated power cuts cycle through these
	// modes, so listing the mode twice makes it twice as frequent as the others.
	keepHalfOfCachedWritesAlias
	keepAllCachedWrites
	cacheSurvivalModeCount
)

func (s cacheSurvivalMode) String() string {
	return [...]string{"nothing", "half", "half", "everything"}[s]
}

// simulatePowerCuts simulates a power cut at each of cutPoints and calls f with the resulting disk image. A cut point
// is the number of disk operations that happen before the power fails. cutPoints must be in ascending order. The image
// is valid until f returns.
func (d *disk) simulatePowerCuts(cutPoints []uint64, f func(cutPoint uint64, survivalMode cacheSurvivalMode, diskImage []byte)) {
	flushedImage, r := make([]byte, len(d.content)), rand.New(rand.NewPCG(*seed, 1))
	var unflushedWrites []int // the writes that are not flushed yet, as indexes into d.log
	replayedOpCount := 0
	for i, cutPoint := range cutPoints {
		for ; uint64(replayedOpCount) < cutPoint; replayedOpCount++ {
			op := &d.log[replayedOpCount]
			if op.data != nil {
				unflushedWrites = append(unflushedWrites, replayedOpCount)
				continue
			}
			n := 0
			for ; n < len(unflushedWrites) && uint64(unflushedWrites[n]) < op.flushedOpCount; n++ {
				w := &d.log[unflushedWrites[n]]
				copy(flushedImage[w.offset:], w.data)
			}
			unflushedWrites = unflushedWrites[n:]
		}
		survival, content := cacheSurvivalMode(i)%cacheSurvivalModeCount, append([]byte(nil), flushedImage...)
		for _, n := range unflushedWrites {
			w := &d.log[n]
			for blockStart := 0; blockStart < len(w.data); blockStart += blockSize {
				if survival == keepAllCachedWrites || survival != keepNoCachedWrites && r.IntN(2) == 0 {
					copy(content[w.offset+int64(blockStart):], w.data[blockStart:min(blockStart+blockSize, len(w.data))])
				}
			}
		}
		f(cutPoint, survival, content)
	}
}
