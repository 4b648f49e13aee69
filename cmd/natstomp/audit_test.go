package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestAuditFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	if err := os.WriteFile(path, []byte("before\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	a, err := openAuditFile(path)
	if err != nil {
		t.Fatal(err)
	}
	log := a.logger()
	log.Info("first")
	if err := os.Rename(path, path+".1"); err != nil {
		t.Fatal(err)
	}
	// The log has not been reopened yet, so this record goes to the renamed file.
	log.Info("second")
	if err := a.reopen(); err != nil {
		t.Fatal(err)
	}
	log.Info("third")
	if err := os.Remove(path); err != nil {
		t.Fatal(err)
	}
	if err := os.Mkdir(path, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := a.reopen(); err == nil {
		t.Error("a directory was opened as the audit log")
	}
	// Reopening has failed, so this record goes to the file that is still open, although that file has been deleted.
	log.Info("fourth")
	if err := a.close(); err != nil {
		t.Error(err)
	}
	text, err := os.ReadFile(path + ".1")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"before", `"msg":"first"`, `"msg":"second"`} {
		if !strings.Contains(string(text), line) {
			t.Errorf("no %s in the moved file: %s", line, text)
		}
	}
	if strings.Contains(string(text), "third") {
		t.Errorf("the renamed file was written to after reopen: %s", text)
	}
}

func TestNoAuditFile(t *testing.T) {
	a, err := openAuditFile("")
	if err != nil || a.logger() != nil || a.reopen() != nil || a.close() != nil {
		t.Errorf("got %v, %v, want a nil audit file whose methods succeed", a, err)
	}
	if _, err := openAuditFile(filepath.Join(t.TempDir(), "none", "audit.log")); err == nil || !strings.Contains(err.Error(), "log.audit") {
		t.Errorf("missing directory: got %v", err)
	}
}
