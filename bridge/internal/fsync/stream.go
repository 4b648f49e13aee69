package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// stream is what is known of the files of one stream.
type stream struct {
	dir      string
	rewrites *rewrites // nil where the file system keeps the order: see rewrite_linux.go
	awaited  time.Time // guarded by Syncer.mu; when its last round began

	// inMemoryUntil is the time until which the stream is known to be a memory stream. Only rounds use it.
	inMemoryUntil time.Time

	files     sync.Mutex
	meta      dir             // guarded by files; what the stream is
	blocks    dir             // guarded by files; its messages
	list      dir             // guarded by files; has a directory for each consumer
	consumers map[string]*dir // guarded by files; by name: what it is, and how far
}

// newStream returns a stream by its directory.
func newStream(path string, rewrites *rewrites) *stream {
	return &stream{
		dir:       path,
		meta:      dir{path: path, mine: isMeta},
		blocks:    dir{path: filepath.Join(path, "msgs"), mine: isBlock},
		list:      dir{path: filepath.Join(path, "obs"), mine: isFinished},
		consumers: make(map[string]*dir),
		rewrites:  rewrites,
	}
}

// name returns the name of the stream in JetStream.
func (st *stream) name() string { return filepath.Base(st.dir) }

// isFinished says that a file is not about to get another name.
func isFinished(name string) bool { return !strings.HasSuffix(name, ".tmp") }

// isMeta says that a file tells what a stream is. The others beside it are directories.
func isMeta(name string) bool { return strings.HasPrefix(name, "meta.") && isFinished(name) }

// isBlock says that a file has messages, or their key. What else is beside them JetStream makes anew where it is missing.
func isBlock(name string) bool {
	return strings.HasSuffix(name, ".blk") || strings.HasSuffix(name, ".key")
}

// hasSameFiles says that no file was made, replaced or removed since all was put on disk. files is held.
func (st *stream) hasSameFiles() bool {
	return st.meta.isSame() && st.blocks.isSame() && st.list.isSame()
}

// grown returns the newest block that is known as it is now, if it has changed; else nil. files is held.
func (st *stream) grown() os.FileInfo {
	names := st.blocks.names
	if len(names) == 0 {
		return nil
	}
	newest := names[len(names)-1]
	info, err := os.Stat(st.blocks.file(newest))
	if err != nil || same(st.blocks.synced[newest], info) {
		return nil
	}
	return info
}

// sync puts on disk what has changed; whole: also how far the consumers are. files is held. fs.ErrNotExist: the stream has no files.
func (st *stream) sync(whole bool) error {
	err := st.syncChanges(whole)
	if err != nil { // What was not reached must not look done.
		st.meta.fixed, st.blocks.fixed, st.list.fixed = false, false, false
	}
	return err
}

func (st *stream) syncChanges(whole bool) error {
	renamed, err := st.meta.sync()
	if err != nil {
		return err
	}
	blocksErr := st.syncBlocks()
	if blocksErr != nil && !errors.Is(blocksErr, fs.ErrNotExist) {
		return blocksErr
	}
	if err := st.syncConsumers(whole); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if renamed {
		for _, path := range []string{st.dir, filepath.Dir(st.dir)} {
			if err := SyncNames(path); err != nil {
				return err
			}
		}
	}
	return blocksErr
}

// syncBlocks syncs the changed message blocks. It returns fs.ErrNotExist if there is no block. Even an empty stream has
// a block, because JetStream creates the next block before it removes the last.
func (st *stream) syncBlocks() error {
	renamed, err := st.blocks.sync()
	if names := st.blocks.names; err == nil && (len(names) == 0 || !strings.HasSuffix(names[len(names)-1], ".blk")) {
		return fs.ErrNotExist
	}
	if err != nil || !renamed || st.rewrites == nil {
		return err
	}
	return st.rewrites.prepare(&st.blocks)
}

// syncConsumers puts new consumers on disk. JetStream writes again and again how far one is: an old position brings messages twice, so
// that matters for a clean stop only.
func (st *stream) syncConsumers(whole bool) error {
	renamed, err := st.list.read()
	if err != nil || !renamed && !whole {
		return err
	}
	known := st.consumers
	st.consumers = make(map[string]*dir, len(st.list.names))
	for _, name := range st.list.names {
		d, err := known[name], error(nil)
		if d == nil || d.isAnother() {
			d, err = st.newConsumer(name)
		} else if whole {
			_, err = d.sync()
		}
		if err == nil {
			st.consumers[name] = d
		} else if !errors.Is(err, fs.ErrNotExist) { // Else it was deleted meanwhile.
			return err
		}
	}
	return SyncNames(st.list.path)
}

// isAnother says that a consumer was deleted, and made anew under its name.
func (d *dir) isAnother() bool {
	info, err := os.Stat(filepath.Join(d.path, "meta.inf"))
	return err != nil || !same(d.synced["meta.inf"], info)
}

// newConsumer puts a consumer on disk of which nothing is known.
func (st *stream) newConsumer(name string) (*dir, error) {
	d := &dir{path: filepath.Join(st.list.path, name), mine: isFinished}
	if st.rewrites != nil { // What says how far it is gets replaced again and again.
		if err := writeThrough(d.path); err != nil {
			return nil, err
		}
	}
	if _, err := d.sync(); err != nil {
		return nil, err
	}
	return d, SyncNames(d.path)
}

// Written returns the names of natstomp's streams in a store, the "jetstream" directory of a server that does not run, whose newest block
// is not empty. After a power cut those end with the last that the disk got. The others may end earlier: JetStream removes a block that is
// consumed, and what it notes of that in a new one may be lost.
func Written(store string) (names []string) {
	streams, _ := os.ReadDir(filepath.Join(store, own)) // There may be none; else the server says what is wrong.
	for _, st := range streams {
		blocks := dir{path: filepath.Join(store, own, st.Name(), "msgs"), mine: isBlock}
		if _, err := blocks.read(); err != nil || len(blocks.names) == 0 || strings.HasPrefix(st.Name(), ".") {
			continue
		}
		if info, err := os.Stat(filepath.Join(blocks.path, blocks.names[len(blocks.names)-1])); err == nil && info.Size() > 0 {
			names = append(names, st.Name())
		}
	}
	return names
}
