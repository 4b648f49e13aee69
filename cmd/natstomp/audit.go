package main

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// auditFile is the append-only file of the audit log. It supports log rotation through reopen, and is safe for
// concurrent use.
type auditFile struct {
	path string

	mu              sync.Mutex
	file            *os.File // guarded by mu
	lastWriteFailed bool     // guarded by mu
}

// openAuditFile opens the file named by log.audit. It returns nil if path is empty; logger, reopen and close accept a
// nil receiver.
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

// logger returns a logger that writes every audit event as JSON, regardless of log.level. It returns nil if a is nil.
func (a *auditFile) logger() *slog.Logger {
	if a == nil {
		return nil
	}
	return slog.New(slog.NewJSONHandler(a, nil))
}

// Write implements io.Writer. The first of a series of failed writes is reported in the process log.
func (a *auditFile) Write(line []byte) (int, error) {
	a.mu.Lock()
	n, err := a.file.Write(line)
	firstFailure := err != nil && !a.lastWriteFailed
	a.lastWriteFailed = err != nil
	a.mu.Unlock()
	if firstFailure {
		slog.Error("log.audit cannot be written; its lines are lost until it can", "file", a.path, "err", cli.FileErrorReason(err))
	}
	return n, err
}

// reopen opens the path again and closes the previous file, which logrotate may have renamed. If the path cannot be
// opened, the previous file stays in use.
func (a *auditFile) reopen() error {
	if a == nil {
		return nil
	}
	a.mu.Lock() // Lock before creating the file, so that no line goes to the old file once the new file is visible.
	defer a.mu.Unlock()
	f, err := os.OpenFile(filepath.Clean(a.path), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("log.audit: %q cannot be written: %s", a.path, cli.FileErrorReason(err))
	}
	previousFile := a.file
	a.file = f
	if previousFile != nil {
		return previousFile.Close()
	}
	return nil
}

func (a *auditFile) close() error {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.file.Close()
}
