package nodestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// fileListPath is the place of the file list in the data directory. The list maps the path of each block and Raft
	// snapshot to its size, and exists only between a clean stop and the next start. It reveals the damage that no
	// checksum can: a missing file, and a file that was cut between two records. On a single node, it also maps the
	// directory of each durable subscription to its subscriptionChecksum.
	fileListPath = "jetstream/natstomp-files.json"
	// lossFile exists in the data directory of a cluster node that lacks messages, and describes them.
	lossFile = "natstomp-loss"
	// maxUnsyncedAge is the age at which a change of a file has certainly been synced, or is in the journal. The
	// queues of a cluster node are synced at least once a minute.
	maxUnsyncedAge = 3 * time.Minute
)

// SaveFileList records the files in the data directory dir for FindDamage. Call it after the NATS server has stopped
// cleanly.
func SaveFileList(dir string) error {
	sizeByPath := map[string]int64{}
	for _, storeDir := range storeDirs(dir) {
		paths := snapshotPaths(storeDir)
		for _, number := range blockNumbers(storeDir) {
			paths = append(paths, blockPath(storeDir, number))
		}
		for _, path := range paths {
			info, err := os.Stat(path)
			// A power cut must not leave less than the list promises.
			if err = errors.Join(err, syncIfRecent(path)); err != nil {
				return err
			}
			if relativePath, err := filepath.Rel(dir, path); err == nil && info.Size() > 0 {
				sizeByPath[filepath.ToSlash(relativePath)] = info.Size()
			}
		}
		for _, path := range subscriptionDirs(storeDir) {
			if relativePath, err := filepath.Rel(dir, path); err == nil && !exists(filepath.Join(dir, nameFile)) {
				sizeByPath[filepath.ToSlash(relativePath)] = subscriptionChecksum(path)
			}
		}
	}
	data, err := json.Marshal(sizeByPath)
	if err != nil {
		return err
	}
	return fsync.WriteFile(filepath.Join(dir, fileListPath), data)
}

// syncIfRecent syncs a file that may have unsynced changes.
func syncIfRecent(path string) error {
	if time.Since(modificationTime(path)) >= maxUnsyncedAge {
		return nil
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// RemoveFileList removes the result of SaveFileList, if there is one. Call it before the NATS server starts.
// It also removes an unfinished list, which would fail the health check of the server.
func RemoveFileList(dir string) error {
	path := filepath.Join(dir, fileListPath)
	return errors.Join(removeAndSync(path), removeAndSync(path+".new"))
}

// HasFileList reports whether the data directory dir is as a clean stop has left it.
func HasFileList(dir string) bool { return exists(filepath.Join(dir, fileListPath)) }

// UncheckedGroups returns the names of the Raft groups in the data directory dir, or nil if dir has a file list.
func UncheckedGroups(dir string) []string {
	if HasFileList(dir) {
		return nil
	}
	return baseNames(subdirs(filepath.Join(dir, "jetstream", "$SYS", raftDirName)))
}

// RecordLoss notes that the data directory dir lacks messages, until ForgetLoss is called.
func RecordLoss(dir, description string) error {
	return fsync.WriteFile(filepath.Join(dir, lossFile), []byte(description))
}

// RecordedLoss returns the description that RecordLoss has saved, or "".
func RecordedLoss(dir string) string {
	description, _ := os.ReadFile(filepath.Join(dir, lossFile)) // The file is usually missing.
	return string(description)
}

// ForgetLoss removes the note of RecordLoss, if there is one.
func ForgetLoss(dir string) error { return removeAndSync(filepath.Join(dir, lossFile)) }

func removeAndSync(path string) error {
	if err := os.Remove(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return fsync.SyncDir(filepath.Dir(path))
}

// checkFileList reports the files that have disappeared or become shorter since a clean stop.
func (c *checker) checkFileList() {
	var sizeByPath map[string]int64
	if data, err := os.ReadFile(filepath.Join(c.dir, fileListPath)); err != nil || json.Unmarshal(data, &sizeByPath) != nil {
		return // The node has crashed, or is new.
	}
	for _, relativePath := range slices.Sorted(maps.Keys(sizeByPath)) {
		path, want := filepath.Join(c.dir, relativePath), sizeByPath[relativePath]
		if streamDir := filepath.Dir(filepath.Dir(path)); strings.HasPrefix(filepath.Base(path), SubscriptionPrefix) {
			if exists(streamDir) && subscriptionChecksum(path) != want {
				c.damage = append(c.damage, Damage{Path: path, Reason: reasonChanged, Stream: filepath.Base(streamDir), HasSubscription: true})
			}
		} else if info, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
			c.report(path, "it is missing")
		} else if err == nil && info.Size() < want {
			c.report(path, fmt.Sprintf("it has %d of %d bytes", info.Size(), want))
		}
	}
}
