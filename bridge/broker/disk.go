package broker

import (
	"errors"
	"fmt"
	"os"
	"sync/atomic"
	"time"
)

// ErrStore says that nothing can be stored at the moment.
var ErrStore = errors.New("messages cannot be stored")

const (
	// diskReserve is what is left free on the disk of the embedded server, or a quarter of a smaller disk. JetStream writes
	// down what consumers have taken, and copies what is left of a file of 8 MiB to a new one; a stream that once finds no
	// room for that takes nothing more until the server is started anew. So a disk that messages could fill to the end
	// could not be emptied.
	diskReserve = 64 << 20
	diskShare   = 4
	// diskFresh is how long a look at the disk holds. Others cannot write the reserve in that time.
	diskFresh = 10 * time.Millisecond
)

// disk is where the embedded server has its store.
type disk struct {
	dir   string
	found os.FileInfo // what the directory was at the start
	began time.Time

	room   atomic.Int64 // octets that may be stored until the next look
	looked atomic.Int64 // when that was, in ns since began
	wanted atomic.Int64 // octets of the largest message that found no room since there was enough
}

func newDisk(storeDir string) (*disk, error) {
	d := &disk{dir: jetStreamDir(storeDir), began: time.Now()}
	var err error
	d.found, err = os.Stat(d.dir)
	return d, err
}

// Room takes room for a message on the disk of the embedded server; ErrStore: there is none, or the disk is gone. An
// external NATS decides itself. It is fast enough for each message.
func (b *Broker) Room(octets int) error {
	if b.disk == nil {
		return nil
	}
	if err := b.syncFault(); err != nil {
		return err
	}
	return b.disk.take(int64(octets))
}

func (d *disk) take(octets int64) error {
	fresh := time.Since(d.began)-time.Duration(d.looked.Load()) < diskFresh
	if fresh && d.room.Add(-octets) >= 0 {
		return nil
	}
	return d.look(octets)
}

// check returns nil when whatever was refused before could be stored.
func (d *disk) check() error {
	err := d.look(d.wanted.Load())
	if err == nil {
		d.wanted.Store(0)
	}
	return err
}

// look finds out what may be stored, and takes room for so many octets.
func (d *disk) look(octets int64) error {
	now, err := os.Stat(d.dir)
	switch {
	case err != nil:
		return fmt.Errorf("%w: the store of the embedded NATS: %w", ErrStore, err)
	case !os.SameFile(now, d.found):
		return fmt.Errorf("%w: %s is not the directory that it was at the start; restart natstomp", ErrStore, d.dir)
	}
	free, size, err := diskSpace(d.dir)
	if err != nil {
		return fmt.Errorf("%w: the disk of %s: %w", ErrStore, d.dir, err)
	}
	reserve := min(diskReserve, size/diskShare)
	d.room.Store(free - reserve - octets)
	d.looked.Store(int64(time.Since(d.began)))
	if free-reserve < octets || free <= reserve {
		d.wanted.Store(max(octets, d.wanted.Load()))
		return fmt.Errorf("%w: the disk of %s is full; %d KiB of it stay free so that consumers can empty the queues", ErrStore, d.dir, reserve>>10)
	}
	return nil
}
