package fsync

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// JetStream changes the settings of a stream or consumer, and the position of a consumer, by renaming an unsynced file
// over the old one. The sync of any other file can put the rename on disk before the content, and a power cut then
// leaves an empty file. The sync attribute on their directories prevents that (see rewrite_linux.go).

// guardSettings makes the writes of the settings in the directory of a stream or consumer synchronous.
func guardSettings(dir string) error {
	if err := enableSyncWrites(dir); err != nil {
		return err
	}
	// JetStream may be writing this file already, and it reuses one that a crash has left behind.
	if err := protectTempFile(filepath.Join(dir, "meta.inf.new.tmp"), 0); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// guardStreamSettings is like guardSettings. It exempts the files in which JetStream stages atomic batches.
func guardStreamSettings(dir string) error {
	return errors.Join(guardSettings(dir), DisableSyncWrites(filepath.Join(dir, batchesDirName)))
}

// DisableSyncWrites clears the sync attribute that a file has inherited from the directory of its stream.
func DisableSyncWrites(path string) error {
	_, err := setSyncAttribute(path, false)
	return err
}

// GuardQueues protects the compactions of the queues in dir, the "jetstream" directory of a server that runs without a
// Syncer. Their spares would last for only one compaction. It also protects the settings of all streams and consumers.
func GuardQueues(dir string) (err error) {
	for pattern, guard := range map[string]func(string) error{
		QueueStreamPrefix + "*/" + blockDirName: enableSyncWrites,
		"*/meta.inf":                            guardStreamSettings,
		"*/" + consumersDirName + "/*/meta.inf": guardSettings,
	} {
		paths, _ := fs.Glob(os.DirFS(dir), globalAccountStreamsDir+pattern) // The pattern is valid.
		for _, path := range paths {
			err = errors.Join(err, guard(filepath.Join(dir, strings.TrimSuffix(path, "/meta.inf"))))
		}
	}
	return err
}
