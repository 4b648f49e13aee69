package nodestore

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// QueueConsumerName is the name of the consumer of every queue.
	QueueConsumerName = "stomp"
	// RestoredMetadataKey is a key in the metadata of each stream that was restored from a backup.
	RestoredMetadataKey = "natstomp_restored"
	// CreatedAfterMetadataKey is the key in a consumer's metadata that holds the sequence after which it has started.
	CreatedAfterMetadataKey = "natstomp_created_after"
	// raftDirName is the directory of the system account that holds the Raft groups.
	raftDirName = "_js_"
)

// groupDescription says what a Raft group replicates. Consumer is empty for a stream, and all fields are empty for the
// metadata of the cluster.
type groupDescription struct {
	Metadata struct{ Account, Stream, Consumer string } `json:"metadata"`
}

// DiscardConsumerStates deletes the state files of the replicated JetStream consumers in the data directory dir. NATS
// then rebuilds each state from the consumer's Raft snapshot and log. Call it before the NATS server starts.
//
// With the file, a starting server can regard the messages that were delivered in its absence as acknowledged. See
// TestServerLosesUnackedMessages in test/natsserver.
//
// A durable subscription in a restored stream keeps its ack floor until it has a Raft snapshot, because the initial
// state of a restored consumer is not in its log. The consumer of a queue is never restored.
func DiscardConsumerStates(dir string) error {
	for _, groupDir := range subdirs(filepath.Join(dir, "jetstream", "$SYS", raftDirName)) {
		var group groupDescription
		if !readDescription(groupDir, &group) || group.Metadata.Consumer == "" {
			continue // The group belongs to a stream, or NATS will recreate it.
		}
		m := group.Metadata
		streamDir := filepath.Join(dir, "jetstream", m.Account, "streams", m.Stream)
		discard := os.Remove
		if m.Consumer != QueueConsumerName && len(snapshotPaths(groupDir)) == 0 && mayBeRestored(streamDir) {
			discard = discardDeliveries
		}
		err := discard(filepath.Join(streamDir, "obs", m.Consumer, "o.dat"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("preparing the data directory: %w", err)
		}
	}
	return nil
}

// discardDeliveries moves the consumer whose state file is at path back to its ack floor, if it has unacked messages.
func discardDeliveries(path string) error {
	data, err := os.ReadFile(path)
	if state := decodeConsumerState(data); state.unackedCount > 0 {
		return fsync.WriteFile(path, encodeConsumerState(state.ackedCount, state.ackedSeq))
	}
	return err
}

// consumerState is the start of a consumer's state file. The counts of the two positions are in deliveries.
type consumerState struct{ ackedCount, ackedSeq, deliveredCount, deliveredSeq, unackedCount uint64 }

// decodeConsumerState returns the zero state for a damaged file, which NATS reports itself.
func decodeConsumerState(data []byte) (s consumerState) {
	rest, isKnown := bytes.CutPrefix(data, consumerStateHeader)
	reader := bytes.NewReader(rest)
	for _, field := range []*uint64{&s.ackedCount, &s.ackedSeq, &s.deliveredCount, &s.deliveredSeq, &s.unackedCount} {
		var err error
		if *field, err = binary.ReadUvarint(reader); err != nil || !isKnown {
			return consumerState{}
		}
	}
	return s
}

// consumerStateHeader is the magic number and the version of a consumer's state file.
var consumerStateHeader = []byte{22, 2}

// encodeConsumerState returns the state file of a consumer whose deliveries are all acked.
func encodeConsumerState(deliveryCount, seq uint64) []byte {
	position := binary.AppendUvarint(binary.AppendUvarint(nil, deliveryCount), seq)
	// The acked and the delivered position are followed by two empty lists.
	return slices.Concat(consumerStateHeader, position, position, []byte{0, 0})
}

// readDescription decodes the file in which NATS describes a stream or a Raft group, and reports whether it succeeded.
func readDescription(dir string, v any) bool {
	data, err := os.ReadFile(filepath.Join(dir, "meta.inf"))
	return err == nil && json.Unmarshal(data, v) == nil
}

// mayBeRestored reports whether a stream was restored from a backup, or has no readable description.
func mayBeRestored(streamDir string) bool {
	var stream struct{ Metadata map[string]string }
	return !readDescription(streamDir, &stream) || stream.Metadata[RestoredMetadataKey] != ""
}

// snapshotPaths returns the complete snapshots of a Raft group. Their files are named snap.<term>.<index>.
func snapshotPaths(groupDir string) []string {
	paths, _ := fs.Glob(os.DirFS(groupDir), "snapshots/snap.*[0-9]") // The pattern is valid, so there is no error.
	for i, path := range paths {
		paths[i] = filepath.Join(groupDir, path)
	}
	return paths
}
