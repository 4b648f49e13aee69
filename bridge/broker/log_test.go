package broker

import (
	"errors"
	"io/fs"
	"log/slog"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// The server syncs now and then, too, and says in its log alone that it failed.
func TestFailedSyncOfTheServer(t *testing.T) {
	s, err := fsync.New(t.TempDir(), func() bool { return false }, nil)
	if err != nil {
		t.Fatal(err)
	}
	log := &serverLog{log: slog.New(slog.DiscardHandler)}
	log.synced.Store(s)
	log.Errorf("Critical write error: %v", &fs.PathError{Op: "write", Path: "1.blk", Err: syscall.ENOSPC})
	if err := s.Fault(); err != nil {
		t.Errorf("a full disk: got %v, want no fault of a sync", err)
	}
	log.Errorf("Critical write error: %v", &fs.PathError{Op: "sync", Path: "1.blk", Err: syscall.EIO})
	if err := s.Fault(); !errors.Is(err, fsync.ErrFailed) {
		t.Errorf("got %v, want %v", err, fsync.ErrFailed)
	}
	if err := s.Stop(); !errors.Is(err, fsync.ErrFailed) {
		t.Errorf("Stop: got %v, want %v", err, fsync.ErrFailed)
	}
}
