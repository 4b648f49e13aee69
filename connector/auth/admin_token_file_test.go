package auth

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestWriteAdminTokenFile checks the fallback to the next directory, as in a container without a writable home
// directory. It also checks that a restarted node replaces the old file, and that the old node does not remove the new
// one.
func TestWriteAdminTokenFile(t *testing.T) {
	root := t.TempDir()
	dirs := []string{filepath.Join(root, "missing", "home"), filepath.Join(root, "shm")}
	oldToken, newToken := NewAdminToken(), NewAdminToken()
	if _, err := oldToken.WriteFile(dirs[:1], "[::]:8161"); err == nil {
		t.Error("got no error without a usable directory")
	}
	var path string
	for _, token := range []AdminToken{oldToken, newToken} {
		var err error
		if path, err = token.WriteFile(dirs, "[::]:8161"); err != nil {
			t.Fatal(err)
		}
	}
	oldToken.RemoveFile(path)
	if got := readTokenFiles(dirs, "8161"); !slices.Equal(got, []AdminToken{newToken}) {
		t.Errorf("got %q, want only the new token", got)
	}
	if got := readTokenFiles(dirs, "161"); got != nil {
		t.Errorf("another port: got %q", got)
	}
	newToken.RemoveFile(path)
	if entries, err := os.ReadDir(dirs[1]); err != nil || len(entries) != 0 {
		t.Errorf("got %v, %v, want an empty directory", entries, err)
	}
}
