package nodestore

import (
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// RepairConfigChecksums completes the interrupted updates of streams in the data directory dir of a single node, and
// logs a warning for each. Call it before the NATS server starts.
//
// nats-server replaces a stream's configuration and its checksum one after the other. If a crash or a full disk comes
// in between, the server ignores the stream at the next start, with all its messages and consumers. A cluster node does
// not need the repair, because it has the configuration in its Raft log.
func RepairConfigChecksums(dir string, log *slog.Logger) error {
	for _, streamDir := range storeDirs(dir) {
		name := filepath.Base(streamDir)
		config, err := os.ReadFile(filepath.Join(streamDir, "meta.inf"))
		if err != nil {
			continue // NATS reports an unreadable file.
		}
		h := newChecksum(name)
		h.Write(config)
		path, checksum := filepath.Join(streamDir, "meta.sum"), hex.EncodeToString(h.Sum(nil))
		if saved, err := os.ReadFile(path); err == nil && string(saved) == checksum {
			continue
		}
		var stream struct{ Name string }
		isReadable := readDescription(streamDir, &stream) && stream.Name == name
		if !isReadable && !hasEncryptedDescription(streamDir) { // The server verifies an encrypted file.
			continue
		}
		if err := fsync.WriteFile(path, []byte(checksum)); err != nil {
			return fmt.Errorf("preparing the data directory: %w", err)
		}
		log.Warn("repaired the checksum of a stream's configuration; its last change was probably interrupted", "stream", name)
	}
	return nil
}
