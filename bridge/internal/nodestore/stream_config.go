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
// Version 2.15.3 can leave an outdated checksum (TestInterruptedUpdateHidesStream in test/natsserver). Later versions
// stage an update, and complete it if the checksum is that of the staged file. A power cut can leave either one empty.
func PrepareForServer(dir, version string, verifiedVersions []string, log *slog.Logger) (err error) {
	previous := lastServerVersion(dir)
	mayBeOutdated := previous == "2.15.3"
	if (mayBeOutdated || slices.Contains(verifiedVersions, previous)) && !exists(filepath.Join(dir, nameFile)) {
		err = repairConfigChecksums(dir, mayBeOutdated, log)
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
	path, stagedPath := filepath.Join(dir, "meta.sum"), filepath.Join(dir, "meta.inf.new")
	saved, _ := os.ReadFile(path) // A missing file is empty.
	checksum := configChecksum(filepath.Join(dir, "meta.inf"), name)
	if exists(stagedPath) {
		mayReplace = string(saved) != configChecksum(stagedPath, name)
	}
	if string(saved) == checksum || len(saved) > 0 && !mayReplace {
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

func configChecksum(path, name string) string {
	config, _ := os.ReadFile(path) // NATS reports an unreadable file.
	h := newChecksum(name)
	h.Write(config)
	return hex.EncodeToString(h.Sum(nil))
}
