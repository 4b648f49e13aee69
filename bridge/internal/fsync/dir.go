package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// dir is what is known of a directory of JetStream's, which replaces files by others of the same name, and writes on at the end of the
// newest block only.
type dir struct {
	path string
	mine func(name string) bool // which files are to be on disk

	was    os.FileInfo            // what the directory was when its names were read; nil: not yet
	fixed  bool                   // a change since then would show in that, and all files were put on disk
	names  []string               // of the files, the newest block last
	synced map[string]os.FileInfo // what of each file is on disk
}

// syncError is a sync that failed, so that what was written may be lost.
type syncError struct{ error }

// Unwrap returns what the system said.
func (e *syncError) Unwrap() error { return e.error }

// same says that a file, or the names in a directory, have not changed.
func same(a, b os.FileInfo) bool {
	return a != nil && b != nil && os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// isFixed says that any change of a directory from now on gives it another time. Systems take that from a clock that goes in steps, of
// 10 ms at most; some file systems know seconds only.
func isFixed(info os.FileInfo, now time.Time) bool {
	age := now.Sub(info.ModTime())
	return age > 3*time.Second || age > 20*time.Millisecond && info.ModTime().Nanosecond() != 0
}

// isSame says that the names are those that were read.
func (d *dir) isSame() bool {
	if !d.fixed {
		return false
	}
	info, err := os.Stat(d.path)
	return err == nil && same(d.was, info)
}

// file is the path of a name.
func (d *dir) file(name string) string { return d.path + string(filepath.Separator) + name }

// read reads the names, and says so, unless they must be the same as before.
func (d *dir) read() (again bool, err error) {
	now := time.Now()
	info, err := os.Stat(d.path)
	if err != nil || d.fixed && same(d.was, info) {
		return false, err
	}
	var names []string
	err = with(d.path, func(f *os.File) (err error) {
		names, err = f.Readdirnames(-1)
		return err
	})
	if err != nil {
		return false, err
	}
	d.names = slices.DeleteFunc(names, func(name string) bool { return !d.mine(name) })
	slices.SortFunc(d.names, func(a, b string) int { return blockNumber(a) - blockNumber(b) })
	synced := make(map[string]os.FileInfo, len(names))
	for _, name := range d.names {
		if info := d.synced[name]; info != nil {
			synced[name] = info
		}
	}
	d.was, d.fixed, d.synced = info, isFixed(info, now), synced
	return true, nil
}

// blockNumber is that of a block, which rises from one to the next; 0 for other files.
func blockNumber(name string) int {
	number, _ := strconv.Atoi(strings.TrimSuffix(name, ".blk")) // 0 where it fails, as wanted.
	return number
}

// sync puts on disk what has changed of the files, and says whether their names may have, too.
func (d *dir) sync() (renamed bool, err error) {
	if renamed, err = d.read(); err != nil {
		return false, err
	}
	names := d.names
	if !renamed && len(names) > 0 {
		names = names[len(names)-1:] // No other can have grown.
	}
	for _, name := range names {
		if err := d.syncFile(name); err != nil {
			return renamed, err
		}
	}
	return renamed, nil
}

// syncFile puts a file on disk if it has changed.
func (d *dir) syncFile(name string) error {
	path := d.file(name)
	info, err := os.Stat(path) // Before the sync: what is written meanwhile is for the next one.
	if err == nil && same(d.synced[name], info) {
		return nil
	}
	if err == nil {
		err = syncData(path)
	}
	switch {
	case err == nil:
		d.synced[name] = info
	case errors.Is(err, fs.ErrNotExist): // All its messages are consumed.
		return nil
	}
	return err
}

// SyncNames puts the names in a directory on disk. Windows does that itself.
func SyncNames(path string) error {
	if !Supported {
		return nil
	}
	return with(path, func(f *os.File) error {
		if err := f.Sync(); err != nil {
			return &syncError{err}
		}
		return nil
	})
}

// with opens a file, or a directory, for reading, and closes it after do.
func with(path string, do func(*os.File) error) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(do(f), f.Close())
}
