package nodestore

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

var replicaCountField = regexp.MustCompile(`"num_replicas":[2-9]`)

// Copy copies the streams and Raft logs in the data directory dir to the empty directory target, with the name of a
// cluster node. It leaves out the addresses of the other nodes.
func Copy(target, dir string) (isCluster bool, _ error) {
	if err := os.CopyFS(filepath.Join(target, "jetstream"), os.DirFS(filepath.Join(dir, "jetstream"))); err != nil {
		return false, err
	}
	err := filepath.WalkDir(target, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type() == fs.ModeSymlink { // Changes to the copy would reach the original.
			return fmt.Errorf("%s in the data directory is a symbolic link; back up the running node instead", entry.Name())
		}
		return err
	})
	if err != nil {
		return false, err
	}
	name, err := os.ReadFile(filepath.Join(dir, nameFile))
	if errors.Is(err, fs.ErrNotExist) { // The checksums of a single node are checked and repaired at the start.
		return false, fsync.WriteFile(filepath.Join(target, serverVersionFile), []byte(lastServerVersion(dir)))
	}
	return true, errors.Join(err, fsync.WriteFile(filepath.Join(target, nameFile), name))
}

// MakeSingleNode changes the data directory of a stopped cluster node, so that a single node can load its streams.
func MakeSingleNode(dir string) error {
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.Name() != "meta.inf" {
			return err
		}
		config, err := os.ReadFile(path)
		if err = errors.Join(err, addConsumerState(filepath.Dir(path))); err != nil {
			return err
		}
		return os.WriteFile(path, replicaCountField.ReplaceAll(config, []byte(`"num_replicas":1`)), 0o600)
	})
	return errors.Join(err, repairConfigChecksums(dir, true, slog.New(slog.DiscardHandler)), os.Remove(filepath.Join(dir, nameFile)))
}

// UnappliedLog describes a Raft group in the data directory dir whose log NATS does not apply to its end.
func UnappliedLog(dir, group string) Damage {
	c := checker{dir: dir}
	groupDir := filepath.Join(dir, "jetstream", "$SYS", raftDirName, group)
	c.report(blockPath(groupDir, slices.Max(append(blockNumbers(groupDir), 0))), "NATS cannot apply all of its entries")
	return c.damage[0]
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
