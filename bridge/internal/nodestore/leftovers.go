package nodestore

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// Deletion is the start of the name of a file in the directory of a stream. The rest of the name is a consumer,
// or empty for the stream itself. The file tells a half-deleted directory from one that has lost a file by damage.
type Deletion string

const (
	// Requested means that natstomp is about to ask for the deletion. The record ends at the next start.
	Requested Deletion = "natstomp-deleting."
	// Expiring means that NATS may delete the consumer, because it has been unused for its inactive threshold. See
	// PostponeExpiry.
	Expiring Deletion = "natstomp-expiring."
)

// maxCreationDuration is how long a record may exist before its consumer does.
const maxCreationDuration = time.Minute

func streamPath(dir, stream string) string {
	return filepath.Join(dir, "jetstream", "$G", "streams", stream)
}

// RecordDeletion permits RemoveLeftovers to remove a consumer, or the stream if consumer is empty. The record
// applies after delay, and its file holds that time in Unix milliseconds.
func RecordDeletion(dir, stream, consumer string, d Deletion, delay time.Duration) error {
	if !exists(filepath.Join(streamPath(dir, stream), "meta.inf")) {
		return nil // The stream is in memory or already damaged.
	}
	path := filepath.Join(streamPath(dir, stream), string(d)+consumer)
	var validFrom []byte // An empty file fits on a full disk.
	if delay > 0 {
		validFrom = formatValidFrom(delay)
	}
	if err := os.WriteFile(path, validFrom, 0o600); err != nil {
		return err
	}
	// PostponeExpiry must not wait for the disk.
	return errors.Join(fsync.DisableSyncWrites(path), fsync.SyncDir(streamPath(dir, stream)))
}

func formatValidFrom(delay time.Duration) []byte {
	return strconv.AppendInt(nil, time.Now().Add(delay).UnixMilli(), 10)
}

// PostponeExpiry makes the Expiring record of a consumer apply only after delay. It does not sync the record, and
// returns an error if there is none.
func PostponeExpiry(dir, stream, consumer string, delay time.Duration) error {
	// The file is not truncated, because an empty record applies at once.
	f, err := os.OpenFile(filepath.Join(streamPath(dir, stream), string(Expiring)+consumer), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.Write(formatValidFrom(delay))
	return errors.Join(err, f.Close())
}

// SyncDescription syncs the settings of a new consumer. A power cut could otherwise leave a position without them,
// which counts as damage.
func SyncDescription(dir, stream, consumer string) (err error) {
	for _, name := range []string{"meta.key", "meta.inf", "meta.sum"} {
		if syncErr := fsync.SyncDir(filepath.Join(streamPath(dir, stream), "obs", consumer, name)); !errors.Is(syncErr, fs.ErrNotExist) {
			err = errors.Join(err, syncErr)
		}
	}
	return err
}

// ForgetDeletions removes the records of the consumers that are gone. Call it before creating newConsumer, which would
// otherwise inherit the record of an earlier consumer of that name.
func ForgetDeletions(dir, stream, newConsumer string) error {
	return removeRecords(streamPath(dir, stream), func(path, consumer string, _ Deletion) bool {
		return !exists(filepath.Join(streamPath(dir, stream), "obs", consumer)) &&
			(consumer == newConsumer || time.Since(modificationTime(path)) > maxCreationDuration)
	})
}

func removeRecords(streamDir string, isOutdated func(path, consumer string, d Deletion) bool) (err error) {
	entries, _ := os.ReadDir(streamDir) // A stream in memory has no directory.
	for _, entry := range entries {
		path := filepath.Join(streamDir, entry.Name())
		kind, consumer, _ := strings.Cut(entry.Name(), ".")
		if d := Deletion(kind + "."); (d == Requested || d == Expiring) && isOutdated(path, consumer, d) {
			err = errors.Join(err, os.RemoveAll(path))
		}
	}
	return err
}

// RemoveLeftovers removes the directories of streams and consumers that a single node was creating or deleting when it
// crashed. It removes messages or a position only if RecordDeletion was called for them. Call it before the NATS server
// starts. The server would ignore such a directory, and reuse its files for the next stream or consumer of that name.
func RemoveLeftovers(dir string, log *slog.Logger) (err error) {
	remove := func(path string) {
		log.Info("removing a directory whose creation or deletion was interrupted", "path", path)
		err = errors.Join(err, os.RemoveAll(path))
	}
	for _, streamDir := range allStreamDirs(dir) {
		isRecorded := func(d Deletion, consumer string) bool {
			content, err := os.ReadFile(filepath.Join(streamDir, string(d)+consumer))
			validFrom, _ := strconv.ParseInt(string(content), 10, 64) // An empty file gives 0.
			return err == nil && validFrom <= time.Now().UnixMilli()
		}
		if isRecorded(Requested, "") && !exists(filepath.Join(streamDir, "meta.inf")) {
			for _, path := range subdirs(streamDir) { // The record must outlast the data, in case of another crash.
				err = errors.Join(err, os.RemoveAll(path))
			}
		}
		if !hasDescription(streamDir) && !hasData(streamDir) {
			remove(streamDir)
		}
		files := []string{"meta.inf", "meta.sum", "o.dat"}
		if exists(filepath.Join(streamDir, "meta.key")) {
			files = append(files, "meta.key")
		}
		for _, path := range subdirs(filepath.Join(streamDir, "obs")) {
			lacks := func(name string) bool { return !exists(filepath.Join(path, name)) }
			wasDeleted := isRecorded(Requested, filepath.Base(path)) || isRecorded(Expiring, filepath.Base(path))
			if wasDeleted && slices.ContainsFunc(files, lacks) || (!hasDescription(path) || lacks("meta.sum")) && !hasData(path) {
				remove(path)
			}
		}
		err = errors.Join(err, removeRecords(streamDir, func(_, _ string, d Deletion) bool { return d == Requested }))
	}
	return err
}

// hasDescription reports whether the description of a stream or consumer was written completely.
func hasDescription(dir string) bool {
	return readDescription(dir, &struct{}{}) || hasEncryptedDescription(dir)
}

// fileSize returns 0 if the file cannot be examined.
func fileSize(path string) int64 {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return info.Size()
}

// hasData reports whether there may be a message or the position of a consumer anywhere below dir.
func hasData(dir string) (found bool) {
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		found = found || (filepath.Ext(path) == ".blk" || filepath.Base(path) == "o.dat") && fileSize(path) > 0
		return err
	})
	return found || err != nil && !errors.Is(err, fs.ErrNotExist)
}
