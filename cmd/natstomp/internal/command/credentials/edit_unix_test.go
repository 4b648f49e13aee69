//go:build unix

package credentials

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/connector/auth"
)

func addUser(t *testing.T, path, name string) {
	t.Helper()
	_, err := editUsersFile(path, func(f *auth.UsersFile) error {
		f.Set(auth.Entry{Name: name, Hash: "$2a$10$PCbL4hkaMus9C4FFMD/1ceaLoESMUhw1KKWsEUwYWdMtw4sKA5Fru"})
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

func TestConcurrentEditsLoseNoUser(t *testing.T) {
	const userCount = 4
	path := filepath.Join(t.TempDir(), "users.txt")
	var wg sync.WaitGroup
	for i := range userCount {
		wg.Go(func() { addUser(t, path, fmt.Sprint("user", i)) })
	}
	wg.Wait()
	if text, err := os.ReadFile(path); err != nil || strings.Count(string(text), "\n") != userCount {
		t.Errorf("got %v and\n%s", err, text)
	}
}

func TestEditKeepsOwner(t *testing.T) {
	const uid, gid = 65532, 65531
	path := filepath.Join(t.TempDir(), "users.txt")
	addUser(t, path, "alice")
	if err := os.Chown(path, uid, gid); err != nil {
		t.Skip("only root can change the owner of a file")
	}
	addUser(t, path, "bob")
	var stat syscall.Stat_t
	if err := syscall.Stat(path, &stat); err != nil || stat.Uid != uid || stat.Gid != gid {
		t.Errorf("got the owner %d:%d, %v, want %d:%d", stat.Uid, stat.Gid, err, uid, gid)
	}
}
