package credentials

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// lockTimeout limits the wait for another command that is editing the same file.
	lockTimeout       = 10 * time.Second
	lockRetryInterval = 10 * time.Millisecond
)

// editUsersFile applies edit to the users file at path, and reports whether it created the file. It changes nothing if
// edit fails or if a server would reject the result. If path is a symbolic link, its target is edited.
//
// The new content is written to a lock file, which then replaces the users file. A server thus never reads a partial
// file, and concurrent commands do not undo each other's changes.
func editUsersFile(path string, edit func(*auth.UsersFile) error) (isNew bool, err error) {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	lock, err := createLockFile(path + ".lock")
	if err != nil {
		return false, err
	}
	isNew, err = writeEditedCopy(lock, path, edit)
	if err = errors.Join(err, lock.Close()); err == nil {
		err = os.Rename(lock.Name(), path)
	}
	if errors.Is(err, syscall.EBUSY) {
		err = fmt.Errorf("%s cannot be replaced, because it is a mount point; mount its directory instead", path)
	}
	if err != nil {
		_ = os.Remove(lock.Name()) // The first error is the one to report.
	}
	return isNew, err
}

// createLockFile creates a file with mode 0600. If the file exists, it waits until the file has been removed.
func createLockFile(path string) (*os.File, error) {
	for start := time.Now(); ; time.Sleep(lockRetryInterval) {
		f, err := os.OpenFile(filepath.Clean(path), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		switch {
		case err == nil:
			return f, nil
		case !errors.Is(err, fs.ErrExist):
			return nil, fmt.Errorf("cannot write to the directory %s: %s", filepath.Dir(path), cli.FileErrorReason(err))
		case time.Since(start) > lockTimeout:
			return nil, fmt.Errorf("%s exists; if no other natstomp user command is running, delete that file", path)
		}
	}
}

// writeEditedCopy writes the edited content of the file at path to out. It also copies the file's mode and owner.
func writeEditedCopy(out *os.File, path string, edit func(*auth.UsersFile) error) (isNew bool, err error) {
	content, err := textfile.Read(path, textfile.MaxSize)
	isNew = errors.Is(err, fs.ErrNotExist)
	if err != nil && !isNew {
		return false, fmt.Errorf("%s: cannot be read: %s", path, cli.FileErrorReason(err))
	}
	users := auth.NewUsersFile(content)
	if err := edit(users); err != nil {
		return false, err
	}
	if content = users.Bytes(); len(content) > textfile.MaxSize {
		return false, fmt.Errorf("nothing was changed, because %s would exceed the limit of %d MiB", path, textfile.MaxSize/textfile.MiB)
	}
	if _, err := users.Entries(path); err != nil {
		return false, fmt.Errorf("nothing was changed, because natstomp would reject the file:\n%w", err)
	}
	if !isNew {
		if err := copyModeAndOwner(out, path); err != nil {
			return false, fmt.Errorf("cannot keep the mode and owner of %s: %s", path, cli.FileErrorReason(err))
		}
	}
	if _, err := out.Write(content); err != nil {
		return false, err
	}
	return isNew, out.Sync()
}

func copyModeAndOwner(out *os.File, path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if err := copyOwner(out, info); err != nil {
		return err
	}
	return out.Chmod(info.Mode().Perm())
}
