package main

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/safetext"
)

// auditFile is the append-only file of the audit log. It supports log rotation through reopen, and is safe for
// concurrent use.
type auditFile struct {
	path string

	mu              sync.Mutex
	file            *os.File // guarded by mu
	lastWriteFailed bool     // guarded by mu
}

// openAuditFile opens the audit log at path, which is the value of the log.audit setting. It returns nil if path is
// empty. The methods logger, reopen and close can be called on a nil *auditFile.
func openAuditFile(path string) (*auditFile, error) {
	if path == "" {
		return nil, nil
	}
	a := &auditFile{path: path}
	if err := a.reopen(); err != nil {
		return nil, err
	}
	return a, nil
}

// checkAuditFile returns the error that openAuditFile would return. It does not create the file, which would then
// belong to the wrong user if the server runs as another one.
func checkAuditFile(path string) error {
	if path == "" {
		return nil
	}
	f, err := os.OpenFile(filepath.Clean(path), os.O_APPEND|os.O_WRONLY, 0)
	if errors.Is(err, fs.ErrNotExist) {
		if f, err = os.CreateTemp(filepath.Dir(path), ".natstomp-check-*"); err == nil {
			return errors.Join(f.Close(), os.Remove(f.Name()))
		}
	}
	if err != nil {
		return auditOpenError(path, err)
	}
	return f.Close()
}

func auditOpenError(path string, err error) error {
	return fmt.Errorf("log.audit: cannot open %q: %s", path, cli.FileErrorReason(err))
}

// logger returns a logger that writes every audit event as JSON, regardless of log.level. It returns nil if a is nil.
func (a *auditFile) logger() *slog.Logger {
	if a == nil {
		return nil
	}
	return slog.New(slog.NewJSONHandler(safetext.JSONWriter{Out: a}, nil))
}

// Write implements io.Writer. It reports a failed write in the process log. Further failures are not logged until a
// write has succeeded again.
func (a *auditFile) Write(line []byte) (int, error) {
	a.mu.Lock()
	n, err := a.file.Write(line)
	firstFailure := err != nil && !a.lastWriteFailed
	a.lastWriteFailed = err != nil
	a.mu.Unlock()
	if firstFailure {
		slog.Error("failed to write audit log, dropping records", "file", a.path, "err", cli.FileErrorReason(err))
	}
	return n, err
}

// reopen opens the path again and closes the previous file, which logrotate may have renamed. If the path cannot be
// opened, the previous file stays in use.
func (a *auditFile) reopen() error {
	if a == nil {
		return nil
	}
	// Take the lock before creating the new file. Otherwise a concurrent Write could still append to the old file after
	// a log rotation tool has seen the new file appear.
	a.mu.Lock()
	defer a.mu.Unlock()
	f, err := os.OpenFile(filepath.Clean(a.path), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return auditOpenError(a.path, err)
	}
	previousFile := a.file
	a.file = f
	if previousFile != nil {
		return previousFile.Close()
	}
	return nil
}

// close closes the file, unless a write is still in progress. A disk that hangs must not keep the process from exiting.
func (a *auditFile) close() error {
	if a == nil || !a.mu.TryLock() {
		return nil
	}
	defer a.mu.Unlock()
	return a.file.Close()
}
