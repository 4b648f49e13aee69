package broker

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// watermarksFile is the name of the file in the store directory that holds the DeliveryWatermarks.
const watermarksFile = "natstomp-marks.json"

// DeliveryWatermarks records, for each queue's stream, the highest sequence that may have been delivered before
// natstomp was restarted. natstomp flags the messages up to that sequence as redelivered. It cannot use JetStream's
// delivery counts for this, because the embedded server keeps them only in memory.
type DeliveryWatermarks struct {
	// WasCleanShutdown is true if the watermarks were saved by a clean stop. Otherwise any stored message may have been
	// delivered.
	WasCleanShutdown bool `json:"clean"`
	// MaxDeliveredSeqByStream maps a stream to the highest sequence ever delivered from it.
	MaxDeliveredSeqByStream map[string]uint64 `json:"delivered"`
	// Retries lists the messages that were waiting for their redelivery delay at the stop. A crash loses the list.
	Retries []Retry `json:"retries,omitempty"`
}

// Retry is a message that a client has nacked with a delay.
type Retry struct {
	Stream   string `json:"stream"`
	Consumer string `json:"consumer"`
	Sequence uint64 `json:"seq"`
	// DueAt is the end of the delay. A message that was stored after SavedAt belongs to a recreated stream. Both are
	// in Unix nanoseconds.
	DueAt   int64 `json:"due"`
	SavedAt int64 `json:"saved"`
}

// LoadWatermarks returns the highest delivered sequence of each stream, as saved by the previous stop. It also marks
// the store as not cleanly stopped until Stop is called. If IsShared is true, the result is empty.
func (b *Broker) LoadWatermarks() (DeliveryWatermarks, error) {
	if b.IsShared() {
		return DeliveryWatermarks{}, nil
	}
	m := b.watermarks
	return m, writeWatermarks(b.storeDir, DeliveryWatermarks{MaxDeliveredSeqByStream: m.MaxDeliveredSeqByStream})
}

// DeleteWatermark removes a stream from the file of highest delivered sequences. Call it before deleting the stream.
// The next start reports a stream as lost if it is listed in that file but does not exist.
func (b *Broker) DeleteWatermark(stream string) error {
	if b.IsShared() {
		return nil
	}
	b.watermarksMu.Lock()
	defer b.watermarksMu.Unlock()
	if _, ok := b.watermarks.MaxDeliveredSeqByStream[stream]; !ok {
		return nil
	}
	// The map is copied before it is changed, because the caller of LoadWatermarks may still be reading it.
	maxDeliveredSeqs := maps.Clone(b.watermarks.MaxDeliveredSeqByStream)
	delete(maxDeliveredSeqs, stream)
	b.watermarks.MaxDeliveredSeqByStream = maxDeliveredSeqs
	return writeWatermarks(b.storeDir, DeliveryWatermarks{MaxDeliveredSeqByStream: maxDeliveredSeqs})
}

// RenameStream moves what the Broker knows about a stream of a single node to the stream's new name. It also changes
// the result of LoadWatermarks, so call it before that is used.
func (b *Broker) RenameStream(oldName, newName string) error {
	if oldName == newName || b.IsShared() {
		return nil
	}
	if gaps, ok := b.StoreGaps[oldName]; ok {
		b.StoreGaps[newName] = gaps
	}
	b.watermarksMu.Lock()
	defer b.watermarksMu.Unlock()
	maxDeliveredSeqs := b.watermarks.MaxDeliveredSeqByStream
	maxDeliveredSeq, ok := maxDeliveredSeqs[oldName]
	if !ok {
		return nil
	}
	delete(maxDeliveredSeqs, oldName)
	maxDeliveredSeqs[newName] = maxDeliveredSeq
	return writeWatermarks(b.storeDir, DeliveryWatermarks{MaxDeliveredSeqByStream: maxDeliveredSeqs})
}

// RecordStream adds a stream to the file of highest delivered sequences, now and when the Broker stops. The next start
// then notices if the stream is missing. Use it for streams that natstomp never deletes. It is a no-op unless the
// embedded server of a single node stores new streams in files.
func (b *Broker) RecordStream(stream string) error {
	if b.storeDir == "" || b.IsShared() || b.Storage() != jetstream.FileStorage {
		return nil
	}
	b.watermarksMu.Lock()
	defer b.watermarksMu.Unlock()
	if !slices.Contains(b.recordedStreams, stream) {
		b.recordedStreams = append(b.recordedStreams, stream)
	}
	if _, ok := b.watermarks.MaxDeliveredSeqByStream[stream]; ok {
		return nil
	}
	b.watermarks.MaxDeliveredSeqByStream = withStreams(b.watermarks.MaxDeliveredSeqByStream, b.recordedStreams)
	return writeWatermarks(b.storeDir, DeliveryWatermarks{MaxDeliveredSeqByStream: b.watermarks.MaxDeliveredSeqByStream})
}

// withStreams returns a copy of maxDeliveredSeqs that has an entry for each of the streams. A new entry is 0.
func withStreams(maxDeliveredSeqs map[string]uint64, streams []string) map[string]uint64 {
	result := make(map[string]uint64, len(maxDeliveredSeqs)+len(streams))
	for _, stream := range streams {
		result[stream] = 0
	}
	maps.Copy(result, maxDeliveredSeqs)
	return result
}

func readWatermarks(dir string) (DeliveryWatermarks, error) {
	data, err := os.ReadFile(filepath.Join(dir, watermarksFile))
	if errors.Is(err, fs.ErrNotExist) {
		return DeliveryWatermarks{}, nil
	}
	if err != nil {
		return DeliveryWatermarks{}, fmt.Errorf("reading the delivery state file: %w", err)
	}
	var m DeliveryWatermarks
	if err := json.Unmarshal(data, &m); err != nil {
		// A corrupt file counts as an unclean stop: any stored message may have been delivered.
		return DeliveryWatermarks{}, nil //nolint:nilerr // A corrupt file is not an error.
	}
	return m, nil
}

// writeWatermarks atomically replaces the file that holds the highest delivered sequence of each stream, and syncs that
// file.
func writeWatermarks(dir string, m DeliveryWatermarks) error {
	data, err := json.Marshal(m)
	if err != nil {
		return err
	}
	if err := fsync.WriteFile(filepath.Join(dir, watermarksFile), data); err != nil {
		return fmt.Errorf("writing the delivery state file: %w", err)
	}
	return nil
}
