//go:build unix

package broker

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// dirLock prevents a second process from using a store directory. The kernel releases the lock when the process exits.
type dirLock struct{ f *os.File }

func lockDir(dir string) (*dirLock, error) {
	f, err := os.OpenFile(filepath.Join(dir, "natstomp.lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("nats.embedded.store_dir: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close() // The lock was not acquired, so a failed close does no harm.
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, fmt.Errorf("nats.embedded.store_dir %s is in use by another process", dir)
		}
		return nil, fmt.Errorf("locking nats.embedded.store_dir: %w", err)
	}
	return &dirLock{f: f}, nil
}

// release unlocks the directory. Closing the file is not enough, because a child process that is just starting has a
// copy of the descriptor.
func (l *dirLock) release() error {
	return errors.Join(unix.Flock(int(l.f.Fd()), unix.LOCK_UN), l.f.Close())
}
