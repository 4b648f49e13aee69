//go:build !linux

package fsync

import "os"

// syncData puts a file on disk.
func syncData(path string) error {
	return with(path, func(f *os.File) error {
		if err := f.Sync(); err != nil {
			return &syncError{err}
		}
		return nil
	})
}

// aio does nothing here: see aio_linux.go.
type aio struct{}

func (*aio) submit([]string) {}

func (*aio) await() ([]int, error) { return nil, nil }

func (*aio) close() {}

// InMemory says that the files of a directory are in memory, so that nothing makes them durable. That is not known here.
func InMemory(string) (bool, error) { return false, nil }

// Reread does nothing here: only Linux is known to show what is not on disk.
func Reread(string) error { return nil }

// rewrites does nothing here: see rewrite_linux.go.
type rewrites struct{}

func newRewrites() *rewrites { return nil }

func (*rewrites) prepare(*dir) error { return nil }

func (*rewrites) close() {}

func writeThrough(string) error { return nil }

func keepsOrder(string) (bool, error) { return true, nil }
