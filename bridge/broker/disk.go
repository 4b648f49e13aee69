package broker

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

// ErrStoreUnavailable is returned while messages cannot be stored.
var ErrStoreUnavailable = errors.New("messages cannot be stored")

const (
	// maxReservedDiskBytes is how many bytes natstomp keeps free on the embedded server's disk. On a small disk the
	// reserve is the disk size divided by diskReserveDivisor.
	//
	// The reserve lets consumers empty the queues when the disk is full. Consuming needs disk space, because JetStream
	// writes consumer state and compacts its 8 MiB block files by copying them. If such a write fails once, the stream
	// rejects all writes until the server restarts.
	maxReservedDiskBytes = 64 << 20
	diskReserveDivisor   = 4
	// diskRefreshInterval is how long a measurement of free disk space stays valid. The interval is short, so that
	// natstomp notices quickly when other programs fill the disk.
	diskRefreshInterval = 10 * time.Millisecond
)

// diskMonitor tracks the free space on the disk that holds the embedded server's store.
type diskMonitor struct {
	dir            string
	dirInfoAtStart os.FileInfo // state of dir at startup; used to detect that the directory was replaced
	startedAt      time.Time
	holdMu         sync.Mutex // makes the check and the update of heldBytes in HoldDiskSpace one step

	availableBytes   atomic.Int64 // bytes that may be stored before free space is measured again
	heldBytes        atomic.Int64 // bytes that HoldDiskSpace has set aside; they do not count as free
	lastRefreshNanos atomic.Int64 // time of the last measurement, in nanoseconds since startedAt
	// maxRejectedMessageSize is the size in bytes of the largest message that did not fit on the disk. checkFreeSpace
	// resets it once a message of that size fits again.
	maxRejectedMessageSize atomic.Int64
	makeRoom               atomic.Pointer[func(neededBytes int64)] // see Broker.OnDiskFull
}

func newDiskMonitor(storeDir string) (*diskMonitor, error) {
	d := &diskMonitor{dir: jetStreamDir(storeDir), startedAt: time.Now()}
	var err error
	d.dirInfoAtStart, err = os.Stat(d.dir)
	return d, err
}

// ReserveDiskSpace reserves size bytes for a message on the embedded server's disk. It returns ErrStoreUnavailable if
// the disk is full, has failed or has disappeared, or if the disk of another node in the cluster is full. For an
// external NATS server it is a no-op. It is fast enough to be called for every message.
func (b *Broker) ReserveDiskSpace(size int) error {
	if b.disk == nil {
		return nil
	}
	if err := b.syncError(); err != nil {
		return err
	}
	if err := b.checkDiskAlarm(); err != nil {
		return err
	}
	return b.disk.reserveSpace(int64(size))
}

// HoldDiskSpace is like ReserveDiskSpace, but the reservation lasts until release is called, which must happen exactly
// once if the error is nil. Use it for data that is not written immediately and cannot be rejected later.
func (b *Broker) HoldDiskSpace(size int) (release func(), err error) {
	if b.disk == nil {
		return func() {}, nil
	}
	b.disk.holdMu.Lock()
	defer b.disk.holdMu.Unlock()
	if err := b.ReserveDiskSpace(size); err != nil {
		return nil, err
	}
	b.disk.heldBytes.Add(int64(size))
	return func() { b.disk.heldBytes.Add(-int64(size)) }, nil
}

// SpareDiskBytes returns the free space on the embedded server's disk beyond the reserve. The result is negative if
// part of the reserve is in use, and 0 if the disk cannot be measured.
func (b *Broker) SpareDiskBytes() int64 {
	freeBytes, totalBytes, _ := diskSpace(b.storeDir) // Both are 0 after an error.
	return freeBytes - reservedDiskBytes(totalBytes)
}

// OnDiskFull registers a function that deletes temporary files from the embedded server's disk. It is called before a
// message is rejected because fewer than neededBytes are spare.
func (b *Broker) OnDiskFull(makeRoom func(neededBytes int64)) {
	if b.disk != nil { // Otherwise no message is stored on that disk.
		b.disk.makeRoom.Store(&makeRoom)
	}
}

// measure is like diskSpace, but first has temporary files deleted if there is no room for neededBytes.
func (d *diskMonitor) measure(neededBytes int64) (freeBytes, totalBytes int64, err error) {
	freeBytes, totalBytes, err = diskSpace(d.dir)
	if makeRoom := d.makeRoom.Load(); err == nil && makeRoom != nil && freeBytes-reservedDiskBytes(totalBytes) <= neededBytes {
		(*makeRoom)(neededBytes)
		return diskSpace(d.dir)
	}
	return freeBytes, totalBytes, err
}

func (d *diskMonitor) reserveSpace(size int64) error {
	isMeasurementFresh := time.Since(d.startedAt)-time.Duration(d.lastRefreshNanos.Load()) < diskRefreshInterval
	if isMeasurementFresh && d.availableBytes.Add(-size) >= 0 {
		return nil
	}
	return d.refreshAndReserve(size)
}

// checkFreeSpace returns nil if the largest message that was rejected earlier would now fit on the disk.
func (d *diskMonitor) checkFreeSpace() error {
	err := d.refreshAndReserve(d.maxRejectedMessageSize.Load())
	if err == nil {
		d.maxRejectedMessageSize.Store(0)
	}
	return err
}

// refreshAndReserve measures the free space and reserves messageSize bytes of it.
func (d *diskMonitor) refreshAndReserve(messageSize int64) error {
	info, err := os.Stat(d.dir)
	switch {
	case err != nil:
		return fmt.Errorf("%w: checking the data directory: %w", ErrStoreUnavailable, err)
	case !os.SameFile(info, d.dirInfoAtStart):
		return fmt.Errorf("%w: the data directory %s was replaced while natstomp was running; restart natstomp", ErrStoreUnavailable, d.dir)
	}
	heldBytes := d.heldBytes.Load() // Read it first, so that bytes that are written meanwhile are not missed.
	freeBytes, totalBytes, err := d.measure(heldBytes + messageSize)
	if err != nil {
		return fmt.Errorf("%w: checking free disk space in %s: %w", ErrStoreUnavailable, d.dir, err)
	}
	freeBytes -= heldBytes
	reservedBytes := reservedDiskBytes(totalBytes)
	d.availableBytes.Store(freeBytes - reservedBytes - messageSize)
	d.lastRefreshNanos.Store(int64(time.Since(d.startedAt)))
	if freeBytes-reservedBytes < messageSize || freeBytes <= reservedBytes {
		d.maxRejectedMessageSize.Store(max(messageSize, d.maxRejectedMessageSize.Load()))
		return fmt.Errorf("%w: the disk that holds %s is full (%d KiB are reserved so that consumers can still empty the queues)", ErrStoreUnavailable, d.dir, reservedBytes>>10)
	}
	return nil
}

// reservedDiskBytes returns how many bytes natstomp keeps free on a disk of the given size.
func reservedDiskBytes(totalBytes int64) int64 {
	return min(maxReservedDiskBytes, totalBytes/diskReserveDivisor)
}
