package nodestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// queueConsumerName is the name of the consumer of every queue.
const queueConsumerName = "stomp"

// DiscardConsumerStates deletes the state files of the replicated JetStream consumers in the data directory dir. NATS
// then rebuilds each state from the consumer's Raft snapshot and log. Call it before the NATS server starts.
//
// This works around a defect of nats-server 2.15. A starting server adjusts the state from the file before it joins the
// consumer's Raft group. It can then reject the leader's snapshot as outdated, and regard the messages that were
// delivered in its absence as acknowledged. If it becomes the leader, those messages are deleted.
//
// A durable subscription keeps its file until it has a Raft snapshot, because the initial state of a restored consumer
// is not in its log. The consumer of a queue is never restored.
func DiscardConsumerStates(dir string) error {
	for _, groupDir := range subdirs(filepath.Join(dir, "jetstream", "$SYS", "_js_")) {
		var group struct {
			Metadata struct{ Account, Stream, Consumer string } `json:"metadata"`
		}
		description, err := os.ReadFile(filepath.Join(groupDir, "meta.inf"))
		if err != nil || json.Unmarshal(description, &group) != nil || group.Metadata.Consumer == "" {
			continue // The group belongs to a stream, or NATS will recreate it.
		}
		m := group.Metadata
		if m.Consumer != queueConsumerName && !hasSnapshot(groupDir) {
			continue
		}
		err = os.Remove(filepath.Join(dir, "jetstream", m.Account, "streams", m.Stream, "obs", m.Consumer, "o.dat"))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("preparing the data directory: %w", err)
		}
	}
	return nil
}

// hasSnapshot reports whether a Raft group has a complete snapshot. Its file is named snap.<term>.<index>.
func hasSnapshot(groupDir string) bool {
	matches, _ := fs.Glob(os.DirFS(groupDir), "snapshots/snap.*[0-9]") // The pattern is valid, so there is no error.
	return len(matches) > 0
}
