package nodestore

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// removalsFile is a file in the directory of a stream. It holds Removals: the time in Unix nanoseconds (8 bytes,
// little-endian), the state, and a checksum.
const removalsFile = "natstomp-removals"

// Removals lists the messages that were gone from a stream at some time.
type Removals struct {
	// State is the state of the stream in the format of nats-server's Raft snapshots.
	State []byte
	// Time is later than the timestamps of all messages that State knows.
	Time time.Time
}

// SaveRemovals durably replaces the Removals of a stream in the data directory dir.
func SaveRemovals(dir, stream string, r Removals) error {
	data := append(binary.LittleEndian.AppendUint64(nil, uint64(r.Time.UnixNano())), r.State...)
	h := newChecksum(stream)
	h.Write(data)
	return fsync.WriteFile(filepath.Join(streamPath(dir, stream), removalsFile), h.Sum(data))
}

// ReadRemovals returns the Removals in the data directory dir by stream. It skips damaged files.
func ReadRemovals(dir string) map[string]Removals {
	const timeBytes = 8
	removalsByStream := make(map[string]Removals)
	for _, streamDir := range streamDirs(dir) {
		stream := filepath.Base(streamDir)
		data, _ := os.ReadFile(filepath.Join(streamDir, removalsFile)) // The file is usually missing.
		if len(data) > timeBytes+checksumBytes && hasValidChecksum(data, stream) {
			savedAt := time.Unix(0, int64(binary.LittleEndian.Uint64(data)))
			removalsByStream[stream] = Removals{State: data[timeBytes : len(data)-checksumBytes], Time: savedAt}
		}
	}
	return removalsByStream
}
