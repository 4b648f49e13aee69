package nodestore

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// serverVersionFile holds the version of the NATS server that has last run in the data directory.
const serverVersionFile = "natstomp-server-version"

func lastServerVersion(dir string) string {
	version, _ := os.ReadFile(filepath.Join(dir, serverVersionFile)) // A new directory has no such file.
	return string(version)
}

// PrepareForServer records that a version of the NATS server is about to start in the data directory dir. On a single
// node, which has no Raft log, it first repairs the checksums for which the server would ignore a stream or consumer.
//
// Version 2.15.3 can leave an outdated checksum (TestInterruptedUpdateHidesStream in test/natsserver). Version 2.15.4
// needs the checksum to complete an interrupted update, but a power cut can still leave it empty.
func PrepareForServer(dir, version string, verifiedVersions []string, log *slog.Logger) (err error) {
	previous := lastServerVersion(dir)
	if slices.Contains(verifiedVersions, previous) && !exists(filepath.Join(dir, nameFile)) {
		err = repairConfigChecksums(dir, previous == "2.15.3", log)
	}
	if err == nil && previous != version {
		err = fsync.WriteFile(filepath.Join(dir, serverVersionFile), []byte(version))
	}
	return err
}

// repairConfigChecksums writes the empty checksums of streams and consumers, and the wrong ones if mayReplace is true.
func repairConfigChecksums(dir string, mayReplace bool, log *slog.Logger) (err error) {
	for _, streamDir := range storeDirs(dir) {
		stream := filepath.Base(streamDir)
		err = errors.Join(err, repairConfigChecksum(streamDir, stream, mayReplace, log))
		for _, path := range subdirs(filepath.Join(streamDir, "obs")) {
			if exists(filepath.Join(path, "meta.sum")) { // Without the file, the consumer is incomplete or damaged.
				err = errors.Join(err, repairConfigChecksum(path, stream+"/"+filepath.Base(path), mayReplace, log))
			}
		}
	}
	return err
}

func repairConfigChecksum(dir, name string, mayReplace bool, log *slog.Logger) error {
	config, _ := os.ReadFile(filepath.Join(dir, "meta.inf")) // NATS reports an unreadable file.
	h := newChecksum(name)
	h.Write(config)
	path, checksum := filepath.Join(dir, "meta.sum"), hex.EncodeToString(h.Sum(nil))
	if saved, _ := os.ReadFile(path); string(saved) == checksum || len(saved) > 0 && !mayReplace {
		return nil
	}
	var description struct{ Name string }
	isReadable := readDescription(dir, &description) && description.Name == filepath.Base(dir)
	if !isReadable && !hasEncryptedDescription(dir) { // The server verifies an encrypted file.
		return nil
	}
	log.Warn("repairing the checksum of a configuration; its last change was probably interrupted", "name", name)
	return fsync.WriteFile(path, []byte(checksum))
}
