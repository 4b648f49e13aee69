package nodestore

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// serverVersionFile holds the version of the NATS server that has last run in the data directory.
	serverVersionFile = "natstomp-server-version"
	// unsafeUpdateVersion replaces a configuration and its checksum one after the other. After a crash or a full disk
	// in between, the next start ignores the stream, and from 2.15.4 on also such a consumer. Version 2.15.4 completes
	// its own updates, and needs the checksum as it is.
	unsafeUpdateVersion = "2.15.3"
)

func lastServerVersion(dir string) string {
	version, _ := os.ReadFile(filepath.Join(dir, serverVersionFile)) // A new directory has no such file.
	return string(version)
}

// PrepareForServer records that a version of the NATS server is about to start in the data directory dir. On a single
// node, it first completes the interrupted updates of unsafeUpdateVersion. A cluster node has them in its Raft log.
func PrepareForServer(dir, version string, log *slog.Logger) (err error) {
	previous := lastServerVersion(dir)
	if previous == unsafeUpdateVersion && !exists(filepath.Join(dir, nameFile)) {
		err = repairConfigChecksums(dir, log)
	}
	if err == nil && previous != version {
		err = fsync.WriteFile(filepath.Join(dir, serverVersionFile), []byte(version))
	}
	return err
}

// repairConfigChecksums makes the checksum of each stream and consumer match its readable configuration.
func repairConfigChecksums(dir string, log *slog.Logger) (err error) {
	for _, streamDir := range storeDirs(dir) {
		stream := filepath.Base(streamDir)
		err = errors.Join(err, repairConfigChecksum(streamDir, stream, log))
		for _, path := range subdirs(filepath.Join(streamDir, "obs")) {
			if exists(filepath.Join(path, "meta.sum")) { // Without the file, the consumer is incomplete or damaged.
				err = errors.Join(err, repairConfigChecksum(path, stream+"/"+filepath.Base(path), log))
			}
		}
	}
	return err
}

func repairConfigChecksum(dir, name string, log *slog.Logger) error {
	config, _ := os.ReadFile(filepath.Join(dir, "meta.inf")) // NATS reports an unreadable file.
	h := newChecksum(name)
	h.Write(config)
	path, checksum := filepath.Join(dir, "meta.sum"), hex.EncodeToString(h.Sum(nil))
	if saved, _ := os.ReadFile(path); string(saved) == checksum {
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
