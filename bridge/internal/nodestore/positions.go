package nodestore

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// firstPositionFile is a file in the directory of a durable subscription. It is the subscription's first o.dat.
const firstPositionFile = "natstomp-first-position"

// KeepFirstPosition keeps the position of a new durable subscription for RestorePositions.
func KeepFirstPosition(dir, stream, consumer string) error {
	path := filepath.Join(streamPath(dir, stream), "obs", consumer)
	// The server never changes the file, but replaces it.
	return os.Link(filepath.Join(path, "o.dat"), filepath.Join(path, firstPositionFile))
}

// RestorePositions moves the durable subscriptions of a single node that have lost their position back to their start.
// The server would put them at the end of their stream, behind their backlog. Call it after RemoveLeftovers.
func RestorePositions(dir string, log *slog.Logger) (err error) {
	for _, streamDir := range storeDirs(dir) {
		for _, subscriptionDir := range subscriptionDirs(streamDir) {
			path := filepath.Join(subscriptionDir, "o.dat")
			// Without the file, the position is empty, which means the start of the stream.
			position, _ := os.ReadFile(filepath.Join(subscriptionDir, firstPositionFile))
			if hasDescription(subscriptionDir) && fileSize(path) == 0 && (!exists(path) || len(position) > 0) {
				log.Warn("a durable subscription has lost its position; acknowledged messages may be delivered again", "path", subscriptionDir)
				err = errors.Join(err, fsync.WriteFile(path, position))
			}
		}
	}
	return err
}

// Position is the content of o.dat for the consumer that was created at CreatedAt, in Unix nanoseconds.
type Position struct {
	Stream, Consumer string
	CreatedAt        int64
	Content          []byte
}

// ConsumerCreationTime returns when an unencrypted consumer in the data directory dir was created, in Unix nanoseconds.
// The result is 0 if there is no such consumer, or if its settings are damaged, so that the server ignores it.
func ConsumerCreationTime(dir, stream, consumer string) (int64, error) {
	data, err := os.ReadFile(filepath.Join(streamPath(dir, stream), "obs", consumer, "meta.inf"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return 0, err
	}
	var description struct{ Created time.Time }
	if isValid := json.Unmarshal(data, &description) == nil; !isValid {
		return 0, nil
	}
	return description.Created.UnixNano(), nil
}

// WritePositions durably replaces the positions of those consumers in the data directory dir that still exist, unless
// their files are further ahead. The server must not be writing them.
func WritePositions(dir string, positions []Position) error {
	const maxParallelWrites = 64 // They share the commits of the file system's journal.
	var writes errgroup.Group
	writes.SetLimit(maxParallelWrites)
	for _, p := range positions {
		writes.Go(func() error {
			if createdAt, err := ConsumerCreationTime(dir, p.Stream, p.Consumer); createdAt != p.CreatedAt {
				return err
			}
			path := filepath.Join(streamPath(dir, p.Stream), "obs", p.Consumer, "o.dat")
			saved, _ := os.ReadFile(path) // A missing file is not ahead.
			if old, noted := decodeConsumerState(saved), decodeConsumerState(p.Content); old.ackedCount > noted.ackedCount ||
				old.deliveredCount > noted.deliveredCount {
				return nil // The journal has failed, and the node has gone on without it.
			}
			return fsync.WriteFile(path, p.Content)
		})
	}
	return writes.Wait()
}
