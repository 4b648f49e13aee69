package nodestore

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/config"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// QueueMetadataKey is the key in a stream's metadata that holds the name of its queue.
const QueueMetadataKey = "natstomp_channel"

// Damage describes the first damaged file of a stream or of a Raft group.
type Damage struct {
	// Path is the path of the file, and Reason says what is wrong with it.
	Path, Reason string
	// Stream is empty for the journal and for the metadata of a cluster. Queue is set for the stream of a queue.
	Stream, Queue string
	// HasSubscription is true if Path is a directory that holds a durable subscription of a single node.
	HasSubscription bool
	// UnlessConsumed is the last sequence of a missing end that may simply have been consumed. It is otherwise 0.
	UnlessConsumed uint64
}

// IsUnloaded reports whether Path is a directory that the NATS server has ignored.
func (d Damage) IsUnloaded() bool { return d.Reason == reasonUnloaded }

// String returns a sentence that names the file and its queue.
func (d Damage) String() string {
	if d.Reason == reasonJournal {
		return fmt.Sprintf("the journal %s is damaged (%s)", d.Path, d.Reason)
	}
	owner := "the cluster's metadata"
	if d.Stream != "" {
		owner = DescribeStream(d.Stream, d.Queue)
	}
	if d.IsUnloaded() || d.HasSubscription {
		return fmt.Sprintf("the directory %s of %s is damaged (%s)", d.Path, owner, d.Reason)
	}
	return fmt.Sprintf("the file %s of %s is damaged (%s)", d.Path, owner, d.Reason)
}

// DescribeStream returns "queue" and the name of the queue, or "stream" and the name of the stream if queue is empty.
func DescribeStream(stream, queue string) string {
	if queue != "" {
		return "queue " + queue
	}
	return "stream " + stream
}

// FindDamage checks the files of all streams and Raft groups in the data directory dir. Call it before the NATS server
// starts, because the server drops damaged messages without a report. It holds one file in memory at a time, and skips
// the content of encrypted and compressed blocks. It adds the size of each file that it reads to checkedBytes.
//
// An incomplete write is not damage if the data was not yet known to be on disk, or if a cluster node will get it again
// from the other nodes. FindDamage prepares such a replica for its repair: see prepareReplica.
func FindDamage(ctx context.Context, dir string, cluster config.Cluster, checkedBytes *atomic.Int64) ([]Damage, error) {
	c := checker{dir: dir, cluster: cluster, checkedBytes: checkedBytes, snapshotByStreamDir: map[string]snapshot{}}
	c.checkFileList()
	if path := filepath.Join(dir, "jetstream", fsync.DamagedJournalPath); exists(path) {
		c.damage = append(c.damage, Damage{Path: path, Reason: reasonJournal})
	}
	for _, storeDir := range storeDirs(dir) {
		if err := c.checkStore(ctx, storeDir); err != nil {
			return nil, fmt.Errorf("checking the data directory: %w", err)
		}
	}
	return c.damage, nil
}

// storeDirs returns the directories of all Raft groups, followed by those of all streams. It omits the directories that
// the server was still creating or deleting.
func storeDirs(dir string) []string {
	dirs := append(subdirs(filepath.Join(dir, "jetstream", "$SYS", raftDirName)), allStreamDirs(dir)...)
	return slices.DeleteFunc(dirs, func(storeDir string) bool {
		return strings.HasPrefix(filepath.Base(storeDir), ".") || !exists(filepath.Join(storeDir, "meta.inf"))
	})
}

// allStreamDirs returns the directories of the streams of all accounts.
func allStreamDirs(dir string) (dirs []string) {
	for _, accountDir := range subdirs(filepath.Join(dir, "jetstream")) {
		dirs = append(dirs, subdirs(filepath.Join(accountDir, "streams"))...)
	}
	return dirs
}

func isRaftGroup(storeDir string) bool { return filepath.Base(filepath.Dir(storeDir)) == raftDirName }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

// blockNumbers returns the numbers of the block files of a stream or Raft group, oldest first.
func blockNumbers(storeDir string) (numbers []int) {
	entries, _ := os.ReadDir(filepath.Join(storeDir, "msgs")) // NATS reports an unreadable directory.
	for _, entry := range entries {
		if name, isBlock := strings.CutSuffix(entry.Name(), ".blk"); isBlock {
			if number, err := strconv.Atoi(name); err == nil {
				numbers = append(numbers, number)
			}
		}
	}
	slices.Sort(numbers)
	return numbers
}

func blockPath(storeDir string, number int) string {
	return filepath.Join(storeDir, "msgs", strconv.Itoa(number)+".blk")
}

func indexPath(storeDir string) string { return filepath.Join(storeDir, "msgs", "index.db") }

func expiryTimesPath(storeDir string) string { return filepath.Join(storeDir, "msgs", "thw.db") }

// snapshot describes the Raft snapshot of a stream.
type snapshot struct {
	lastSeq uint64
	savedAt time.Time
}

// checker holds the state of FindDamage.
type checker struct {
	dir     string
	cluster config.Cluster
	damage  []Damage
	// damagedDirs lists the streams and Raft groups that have an entry in damage.
	damagedDirs []string
	// snapshotByStreamDir has an entry for each replicated stream. It is zero if the stream has no snapshot yet.
	snapshotByStreamDir map[string]snapshot
	file                bytes.Buffer // the content of the file that is being checked
	checkedBytes        *atomic.Int64
}

// report records a damaged file, unless its stream or Raft group already has one. The file must be in a subdirectory of
// that stream or group.
func (c *checker) report(path, reason string) {
	storeDir := filepath.Dir(filepath.Dir(path))
	if slices.Contains(c.damagedDirs, storeDir) {
		return
	}
	d, streamDir := Damage{Path: path, Reason: reason}, storeDir
	if isRaftGroup(storeDir) {
		streamDir, _ = c.streamDirOfGroup(storeDir)
	}
	if streamDir != "" {
		var stream struct{ Metadata map[string]string }
		readDescription(streamDir, &stream) // Without a description, the name of the stream has to do.
		d.Stream, d.Queue = filepath.Base(streamDir), stream.Metadata[QueueMetadataKey]
	}
	c.damage, c.damagedDirs = append(c.damage, d), append(c.damagedDirs, storeDir)
}

// streamDirOfGroup returns the directory of the stream to which a Raft group belongs, or "" if there is none.
func (c *checker) streamDirOfGroup(groupDir string) (streamDir string, isConsumerGroup bool) {
	var group groupDescription
	if !readDescription(groupDir, &group) || group.Metadata.Stream == "" {
		return "", false
	}
	return filepath.Join(c.dir, "jetstream", group.Metadata.Account, "streams", group.Metadata.Stream), group.Metadata.Consumer != ""
}

// read returns the content of a file, which is valid until the next call. A missing permission is an error. Any other
// failure counts as damage, and the content is then empty.
func (c *checker) read(path string) ([]byte, error) {
	c.file.Reset()
	f, err := os.Open(path)
	if err == nil {
		_, err = c.file.ReadFrom(f)
		c.checkedBytes.Add(int64(c.file.Len()))
		err = errors.Join(err, f.Close())
	}
	if err != nil && !errors.Is(err, fs.ErrPermission) {
		c.report(path, err.Error())
		return nil, nil
	}
	return c.file.Bytes(), err
}

// checkStore checks the directory of a stream or of a Raft group.
func (c *checker) checkStore(ctx context.Context, storeDir string) error {
	// The server syncs only its own writes. A power cut could keep those and drop the ones of a killed server before
	// it, which leaves a gap that no replica fills.
	for _, number := range blockNumbers(storeDir) {
		if err := syncIfRecent(blockPath(storeDir, number)); err != nil {
			return err
		}
	}
	if exists(filepath.Join(storeDir, "meta.key")) {
		return nil // The files are encrypted.
	}
	if err := errors.Join(c.checkSnapshots(storeDir), removeIndexOfEmptyBlock(storeDir)); err != nil {
		return err
	}
	index := readIndex(storeDir)

	// A power cut can tear any write after syncedSeq, even if later writes have survived.
	syncedSeq := uint64(math.MaxUint64)
	if snap, isReplicated := c.snapshotByStreamDir[storeDir]; isReplicated {
		syncedSeq = snap.lastSeq // The server discards the later messages, and stores them again from the Raft log.
	} else if !c.cluster.Enabled() {
		syncedSeq = index.lastSeq
	}
	scan, err := c.scanBlocks(ctx, storeDir, index, syncedSeq)
	switch {
	case err != nil || slices.Contains(c.damagedDirs, storeDir):
	case c.cluster.Enabled():
		return c.prepareReplica(storeDir, index, scan)
	case scan.tornPath != "":
		c.report(scan.tornPath, reasonIncomplete)
	}
	return err
}

// The values of Damage.Reason for the content of a file.
const (
	reasonChecksum   = "wrong checksum"
	reasonIncomplete = "incomplete record"
	reasonJournal    = "its intact parts were replayed; delete it to end this report"
	reasonUnloaded   = "NATS cannot load its files"
	reasonBehind     = "it lacks messages that the node had yet to copy from the others"
	reasonChanged    = "a file was changed or removed after the node stopped"
)

// blockScan summarizes the blocks of a stream or of a Raft group.
type blockScan struct {
	lastSeq            uint64 // the highest sequence in any record
	lastSeqBlock       int    // the number of the block that holds lastSeq, or 0
	hasCompressedBlock bool
	indexedCount       uint64 // the number of messages in the index's range of sequences
	hasTornWrite       bool
	// tornPath names a block that lacks synced data. It is empty if there is none.
	tornPath string
}

// scanBlocks reads all blocks in storeDir. It reports wrong checksums, and synced data that is missing in the middle.
func (c *checker) scanBlocks(ctx context.Context, storeDir string, index streamState, syncedSeq uint64) (scan blockScan, err error) {
	for _, number := range blockNumbers(storeDir) {
		path := blockPath(storeDir, number)
		block, err := c.read(path)
		if err = errors.Join(err, ctx.Err()); err != nil {
			return scan, err
		}
		if bytes.HasPrefix(block, []byte(compressedPrefix)) {
			scan.hasCompressedBlock = true
			continue
		}
		for part := range blockParts(block, newBlockChecksum(storeDir, number)) {
			switch {
			case part.isTorn:
				if scan.hasTornWrite = true; scan.tornPath == "" && scan.lastSeq < syncedSeq {
					scan.tornPath = path
				}
			case !part.isValid:
				c.report(path, reasonChecksum)
				return scan, nil
			case scan.tornPath != "":
				c.report(scan.tornPath, reasonIncomplete)
				return scan, nil
			default:
				if seq := part.seq &^ (fsync.ErasedFlag | fsync.TombstoneFlag); seq >= scan.lastSeq {
					scan.lastSeq, scan.lastSeqBlock = seq, number
				}
				if index.firstSeq <= part.seq && part.seq <= index.lastSeq {
					scan.indexedCount++
				}
			}
		}
	}
	return scan, nil
}

// checkSnapshots checks the snapshots of a Raft group, and notes how far they cover its stream.
func (c *checker) checkSnapshots(groupDir string) error {
	var newest snapshot
	for _, path := range snapshotPaths(groupDir) {
		// A snapshot has a term (8 bytes), an index (8), the length of the peer list (4), that list, and the state.
		const peersOffset = 20
		data, err := c.read(path)
		if err != nil {
			return err
		}
		if len(data) < peersOffset || !hasValidChecksum(data, filepath.Base(groupDir)) {
			c.report(path, reasonChecksum)
			continue
		}
		state := decodeStreamState(data[min(peersOffset+int(binary.LittleEndian.Uint32(data[16:])), len(data)):], false)
		if state.lastSeq > newest.lastSeq {
			newest = snapshot{lastSeq: state.lastSeq, savedAt: modificationTime(path)}
		}
	}
	if streamDir, isConsumerGroup := c.streamDirOfGroup(groupDir); isRaftGroup(groupDir) && !isConsumerGroup {
		if _, exists := c.snapshotByStreamDir[streamDir]; exists {
			newest = snapshot{} // One group is left over from a deleted stream of the same name.
		}
		c.snapshotByStreamDir[streamDir] = newest
	}
	return nil
}

// streamState is the summary of a stream at the start of its index file and of its Raft snapshot.
type streamState struct{ messageCount, firstSeq, lastSeq uint64 }

// readIndex returns the state in an index file, which may be outdated. The state is zero if the file is missing or
// invalid. The server then rebuilds the index.
func readIndex(storeDir string) streamState {
	if data, err := os.ReadFile(indexPath(storeDir)); err == nil && hasValidChecksum(data, filepath.Base(storeDir)) {
		return decodeStreamState(data, true)
	}
	return streamState{}
}

// decodeStreamState decodes a magic number and a version, followed by varints: the number of messages, their size, the
// first sequence, its timestamp if hasTimestamp is true, and the last sequence.
func decodeStreamState(data []byte, hasTimestamp bool) (s streamState) {
	r := bytes.NewReader(data[min(2, len(data)):])
	next := func() uint64 {
		value, _ := binary.ReadUvarint(r) // The checksum of the file is valid.
		return value
	}
	s.messageCount, _, s.firstSeq = next(), next(), next()
	if hasTimestamp {
		next()
	}
	s.lastSeq = next()
	return s
}
