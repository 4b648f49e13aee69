package nodestore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strconv"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

var replicaCountField = regexp.MustCompile(`"num_replicas":[2-9]`)

// CopyForSingleNode copies the streams in the data directory dir to the empty directory target, so that a single node
// can load them even if dir belongs to a cluster.
func CopyForSingleNode(target, dir string) error {
	if err := os.CopyFS(filepath.Join(target, "jetstream"), os.DirFS(filepath.Join(dir, "jetstream"))); err != nil {
		return err
	}
	isCluster := exists(filepath.Join(dir, nameFile))
	err := filepath.WalkDir(target, func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type() == fs.ModeSymlink { // Changes to the copy would reach the original.
			return fmt.Errorf("%s in the data directory is a symbolic link; back up the running node instead", entry.Name())
		}
		if err != nil || !isCluster || entry.Name() != "meta.inf" {
			return err
		}
		config, err := os.ReadFile(path)
		if err = errors.Join(err, addConsumerState(filepath.Dir(path))); err != nil {
			return err
		}
		return os.WriteFile(path, replicaCountField.ReplaceAll(config, []byte(`"num_replicas":1`)), 0o600)
	})
	if err != nil {
		return err
	}
	if !isCluster { // The checksums of a single node are checked and repaired at the start.
		return fsync.WriteFile(filepath.Join(target, serverVersionFile), []byte(lastServerVersion(dir)))
	}
	return repairConfigChecksums(target, true, slog.New(slog.DiscardHandler))
}

// addConsumerState positions a consumer at its start, if dir holds one whose state was discarded and not rebuilt (see
// DiscardConsumerStates). A single node would position it at the end of the stream, behind its backlog.
func addConsumerState(dir string) error {
	var consumer struct{ Metadata map[string]string }
	path := filepath.Join(dir, "o.dat")
	if filepath.Base(filepath.Dir(dir)) != "obs" || exists(path) || !exists(filepath.Join(dir, "meta.sum")) || !readDescription(dir, &consumer) {
		return nil
	}
	seq, _ := strconv.ParseUint(consumer.Metadata[CreatedAfterMetadataKey], 10, 64) // A missing entry gives 0.
	return os.WriteFile(path, encodeConsumerState(0, seq), 0o600)
}
