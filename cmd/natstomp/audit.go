package main

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// auditFile is a file that lines are appended to. A file that was moved away, as logrotate does, is left by reopen. It is
// safe for concurrent use.
type auditFile struct {
	path string

	mu              sync.Mutex
	file            *os.File // guarded by mu
	lastWriteFailed bool     // guarded by mu; the last line was not written
}

// openAuditFile opens the file of log.audit; nil where there is none.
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

// logger returns the audit log: every event, whatever log.level is. It is nil where a is.
func (a *auditFile) logger() *slog.Logger {
	if a == nil {
		return nil
	}
	return slog.New(slog.NewJSONHandler(a, nil))
}

// Write implements io.Writer. That lines begin to be lost is told in the process log.
func (a *auditFile) Write(line []byte) (int, error) {
	a.mu.Lock()
	n, err := a.file.Write(line)
	news := err != nil && !a.lastWriteFailed
	a.lastWriteFailed = err != nil
	a.mu.Unlock()
	if news {
		slog.Error("log.audit cannot be written; its lines are lost until it can", "file", a.path, "err", cli.FileErrorReason(err))
	}
	return n, err
}

// reopen goes on in the file that has the name now. After an error it goes on in the one before.
func (a *auditFile) reopen() error {
	if a == nil {
		return nil
	}
	a.mu.Lock() // Who sees the new file finds all later lines there.
	defer a.mu.Unlock()
	f, err := os.OpenFile(filepath.Clean(a.path), os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("log.audit: %q cannot be written: %s", a.path, cli.FileErrorReason(err))
	}
	before := a.file
	a.file = f
	if before != nil {
		return before.Close()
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
