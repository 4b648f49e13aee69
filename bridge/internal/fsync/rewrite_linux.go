package fsync

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// JetStream writes a block anew whenever more than half of it is consumed, to a file that it then gives the name of the old one, and syncs
// it later. XFS may have the name on disk before the content: after a power cut all that was in the block is lost, however old. So the
// directory of the blocks hands on to each new file the attribute by which the system puts each write on disk at once. A new block gets
// it, too, which only makes it slow: there it is taken away as soon as the system tells of the file, or else by the next sync.
// ext4, btrfs and ZFS keep the order themselves.

const (
	// syncAttribute is what "chattr +S" sets. A directory hands it on to what is made in it.
	syncAttribute = 0x8
	zfsMagic      = 0x2fc12fc1
)

// rewrites has the blocks put on disk at once that JetStream writes anew. It is safe for concurrent use.
type rewrites struct {
	fd     int      // of events
	events *os.File // of inotify(7); nil where the system has none to spare
	wg     sync.WaitGroup

	mu   sync.Mutex
	dirs map[int]string // guarded by mu; by watch descriptor; nil after close
}

// newRewrites returns rewrites that the caller ends with close.
func newRewrites() *rewrites {
	fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
	if err != nil {
		return &rewrites{}
	}
	r := &rewrites{fd: fd, events: os.NewFile(uintptr(fd), "inotify"), dirs: make(map[int]string)}
	r.wg.Go(r.run)
	return r
}

// prepare sees to a directory of blocks that may be new, or have other blocks than the last time.
func (r *rewrites) prepare(blocks *dir) error {
	r.mu.Lock()
	if r.dirs != nil {
		if watch, err := unix.InotifyAddWatch(r.fd, blocks.path, unix.IN_CREATE); err == nil { // Else it is left to the next sync.
			r.dirs[watch] = blocks.path
		}
	}
	r.mu.Unlock()
	if err := writeThrough(blocks.path); err != nil || len(blocks.names) == 0 {
		return err
	}
	return setSync(blocks.file(blocks.names[len(blocks.names)-1]), false)
}

// run takes the attribute from each new block, until close.
func (r *rewrites) run() {
	buffer := make([]byte, 4096)
	for {
		n, err := r.events.Read(buffer)
		if err != nil {
			return
		}
		for event := buffer[:n]; len(event) > 0; { // Each has watch descriptor, mask, cookie and the length of the name that follows.
			watch, mask := int(binary.NativeEndian.Uint32(event)), binary.NativeEndian.Uint32(event[4:])
			end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(event[12:])
			name := unix.ByteSliceToString(event[unix.SizeofInotifyEvent:end])
			event = event[end:]
			r.mu.Lock()
			path, known := r.dirs[watch]
			if mask&unix.IN_IGNORED != 0 { // The directory is gone.
				delete(r.dirs, watch)
			}
			r.mu.Unlock()
			if known && strings.HasSuffix(name, ".blk") {
				_ = setSync(filepath.Join(path, name), false) // The next sync tries again, and tells.
			}
		}
	}
}

// close stops watching. prepare still works.
func (r *rewrites) close() {
	r.mu.Lock()
	r.dirs = nil
	r.mu.Unlock()
	if r.events != nil {
		_ = r.events.Close() // Nothing was written.
	}
	r.wg.Wait()
}

// setSync gives a file the attribute, or takes it away, where the file is there and the system lets it.
func setSync(path string, on bool) error {
	err := with(path, func(f *os.File) error {
		have, err := unix.IoctlGetUint32(int(f.Fd()), unix.FS_IOC_GETFLAGS)
		want := have &^ syncAttribute
		if on {
			want |= syncAttribute
		}
		if err == nil && want != have {
			err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(want))
		}
		if errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EPERM) { // No such attributes, or not for us.
			return nil
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return err
}

// writeThrough has everything put on disk at once that is written to new files of a directory.
func writeThrough(dir string) error { return setSync(dir, true) }

// keepsOrder says that a file system has the content of a file on disk before the name that it got later.
func keepsOrder(dir string) (bool, error) {
	kind, err := fileSystem(dir)
	return kind == unix.EXT4_SUPER_MAGIC || kind == unix.BTRFS_SUPER_MAGIC || kind == zfsMagic, err
}
