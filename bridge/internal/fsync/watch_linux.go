package fsync

import (
	"encoding/binary"
	"errors"
	"iter"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// watchMask selects every change to a directory and to the files in it. IN_ONESHOT removes a watch at its first event,
// so further writes to a busy stream cost nothing.
const watchMask = unix.IN_MODIFY | unix.IN_CREATE | unix.IN_DELETE | unix.IN_MOVE | unix.IN_DELETE_SELF | unix.IN_MOVE_SELF |
	unix.IN_ONESHOT

// changeWatcher uses inotify(7) to learn which directories have changed. It sees all writes, whoever caused them: a
// native NATS client, an ack, the expiry of a message or a compaction.
//
// The caller owns a flag that means "unchanged". It sets the flag, calls watch, and only then reads the directories.
// The changeWatcher clears the flag when a directory changes, and whenever it cannot rule out a change.
//
// The zero value is ready to use. It is not safe for concurrent use.
type changeWatcher struct {
	fd           int                  // the inotify instance; valid only if flagsByWatch is not nil
	flagsByWatch map[int]*atomic.Bool // the flags to clear, by watch descriptor
}

// watch makes readChanges clear the flag *unchanged after the next change in dir or in one of its named subdirectories.
// The subdirectories need not exist, because creating one changes dir. If a directory cannot be watched, for example
// because the user's inotify limits are reached, watch clears the flag immediately.
func (w *changeWatcher) watch(unchanged *atomic.Bool, dir string, subdirs ...string) {
	if w.addWatch(unchanged, dir) != nil {
		unchanged.Store(false)
		return
	}
	for _, name := range subdirs {
		if err := w.addWatch(unchanged, dir+"/"+name); err != nil && !errors.Is(err, unix.ENOENT) {
			unchanged.Store(false)
		}
	}
}

func (w *changeWatcher) addWatch(unchanged *atomic.Bool, dir string) error {
	if w.flagsByWatch == nil {
		fd, err := unix.InotifyInit1(unix.IN_CLOEXEC | unix.IN_NONBLOCK)
		if err != nil {
			return err
		}
		w.fd, w.flagsByWatch = fd, make(map[int]*atomic.Bool)
	}
	watchDescriptor, err := unix.InotifyAddWatch(w.fd, dir, watchMask)
	if err == nil {
		w.flagsByWatch[watchDescriptor] = unchanged
	}
	return err
}

// readChanges clears the flags of the directories that have changed. It does not block. It sees every change that was
// completed before the call, because the kernel queues each event during the system call that makes the change.
func (w *changeWatcher) readChanges() {
	var buffer [4096]byte
	for w.flagsByWatch != nil {
		n, err := unix.Read(w.fd, buffer[:])
		if errors.Is(err, unix.EAGAIN) {
			return
		}
		if err != nil || n == 0 || !w.handleEvents(buffer[:n]) {
			w.close() // Any directory may have changed. The next call of watch starts a new inotify instance.
		}
	}
}

// handleEvents clears the flag of each event's directory. It returns false if the kernel has dropped events.
func (w *changeWatcher) handleEvents(buffer []byte) bool {
	for event := range parseInotifyEvents(buffer) {
		if event.mask&unix.IN_Q_OVERFLOW != 0 {
			return false
		}
		if unchanged := w.flagsByWatch[event.watchDescriptor]; unchanged != nil {
			unchanged.Store(false)
		}
		if event.mask&unix.IN_IGNORED != 0 { // The kernel has removed the watch.
			delete(w.flagsByWatch, event.watchDescriptor)
		}
	}
	return true
}

// close removes all watches and clears their flags.
func (w *changeWatcher) close() {
	if w.flagsByWatch == nil {
		return
	}
	for _, unchanged := range w.flagsByWatch {
		unchanged.Store(false)
	}
	_ = unix.Close(w.fd) // An inotify descriptor has no data to flush, so the error is ignored.
	*w = changeWatcher{}
}

// inotifyEvent is a decoded struct inotify_event.
type inotifyEvent struct {
	watchDescriptor int
	mask            uint32
	fileName        string // empty if the event concerns the watched directory itself
}

// parseInotifyEvents yields the events in the result of one read from an inotify instance.
func parseInotifyEvents(buffer []byte) iter.Seq[inotifyEvent] {
	return func(yield func(inotifyEvent) bool) {
		// An event consists of the watch descriptor, a mask, a cookie, the length of the file name, and the file name.
		for rest := buffer; len(rest) > 0; {
			end := unix.SizeofInotifyEvent + binary.NativeEndian.Uint32(rest[12:])
			event := inotifyEvent{
				watchDescriptor: int(binary.NativeEndian.Uint32(rest)),
				mask:            binary.NativeEndian.Uint32(rest[4:]),
				fileName:        unix.ByteSliceToString(rest[unix.SizeofInotifyEvent:end]),
			}
			if !yield(event) {
				return
			}
			rest = rest[end:]
		}
	}
}
