package broker

import (
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// TestServerSyncErrorFailsSyncer checks that a failed sync in the server, which the server reports only in its log, is
// passed to the syncer.
func TestServerSyncErrorFailsSyncer(t *testing.T) {
	t.Parallel()
	for _, op := range []string{"sync", "write"} {
		s, err := fsync.New(t.TempDir(), func() bool { return false }, nil)
		if err != nil {
			t.Fatal(err)
		}
		log := &serverLogAdapter{log: slog.New(slog.DiscardHandler)}
		log.syncFailure.Store(&s.Failure)
		log.Errorf("Critical write error: %v", &fs.PathError{Op: "write", Path: "1.blk", Err: syscall.ENOSPC})
		if err := s.Err(); err != nil {
			t.Errorf("a full disk: got %v, want no sync error", err)
		}
		log.Errorf("Critical write error: %v", &fs.PathError{Op: op, Path: "1.blk", Err: syscall.EIO})
		if err := s.Err(); !errors.Is(err, fsync.ErrSyncFailed) {
			t.Errorf("got %v, want %v", err, fsync.ErrSyncFailed)
		}
		if err := s.Stop(); !errors.Is(err, fsync.ErrSyncFailed) {
			t.Errorf("Stop: got %v, want %v", err, fsync.ErrSyncFailed)
		}
	}
}

func TestSweepStopsOnlyDuringRestore(t *testing.T) {
	t.Parallel()
	b := &Broker{}
	log := &serverLogAdapter{log: slog.New(slog.DiscardHandler), isRestoring: b.isRestoringStreams}
	check := func(state, format string, want bool) {
		t.Helper()
		var sweep sync.WaitGroup
		hasContinued := false
		sweep.Go(func() {
			log.Warnf(format, "S")
			hasContinued = true
		})
		sweep.Wait()
		if hasContinued != want {
			t.Errorf("%s, after %q: the server has continued: %t, want %t", state, format, hasContinued, want)
		}
	}
	const orphan = "Detected orphaned durable consumer '%s', will cleanup"
	end := b.BeginRestore()
	check("restore", orphan, false)
	check("restore", "Catchup for stream '%s' stalled", true)
	end()
	check("no restore", orphan, true)
	b.dataFormat.Store(&dataformat.State{IsMigrating: true})
	check("migration", orphan, false)
}

func TestIsDiskFailure(t *testing.T) {
	t.Parallel()
	for err, want := range map[error]bool{
		&fs.PathError{Op: "write", Err: syscall.EIO}:         true,
		&fs.PathError{Op: "open", Err: syscall.ENOENT}:       false,
		errors.New("expected sequence does not match store"): false,
	} {
		if got := isDiskFailure("Critical write error: %v", err); got != want {
			t.Errorf("%v: got %t, want %t", err, got, want)
		}
	}
}
