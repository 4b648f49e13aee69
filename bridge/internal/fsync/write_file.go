package fsync

import (
	"errors"
	"os"
	"path/filepath"
)

// WriteFile atomically replaces the file at path with data, and returns when the change is on disk. A new file has the
// mode 0600.
func WriteFile(path string, data []byte) error {
	f, err := os.OpenFile(path+".new", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
		return err
	}
	// Without the directory sync, a power cut could bring the old file back.
	return errors.Join(os.Rename(path+".new", path), SyncDir(filepath.Dir(path)))
}
