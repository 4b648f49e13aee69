package nodestore

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// catchUpStartDuration is how long a replica may take, after it has received a snapshot from its leader, to delete the
// messages that the snapshot no longer has.
const catchUpStartDuration = 3 * time.Second

// catchUpFile is a file in the directory of a stream. It holds the last sequence of a snapshot whose messages the
// replica lacked at some start.
const catchUpFile = "natstomp-catch-up"

// prepareReplica makes sure that the server notices what a crash has removed from a stream or Raft log of a cluster.
//
// It deletes an index that promises more than the blocks hold. The server trusts the index, so it would not fetch the
// missing end of the stream from the leader. It would also count missing messages, so that the replicas look equal.
//
// It also deletes an index that is newer than the Raft snapshot. With an index, nats-server 2.15.3 ignores the blocks
// that hold only deletions. They then survive when it cuts the stream back to the snapshot, and the next crash loads
// them out of order. See TestCrashWithCurrentIndex in test/external.
//
// It deletes the list of expiry times too, which the server then rebuilds. The recovery from one crash can discard the
// record that a message has expired. The next crash brings that message back, and the saved list no longer has it. See
// TestCrashTwiceWithExpiredMessages in test/external.
//
// A power cut can lose the tombstone that holds the last sequence of an emptied stream, which then finds no leader (see
// TestEmptiedStreamFindsNoLeader in test/natsserver). prepareReplica writes it again. With cluster.allow_damaged_data,
// it does so whatever the reason for the missing end, and reports the damage.
func (c *checker) prepareReplica(storeDir string, index streamState, scan blockScan) error {
	snap, isReplicated := c.snapshotByStreamDir[storeDir]
	outdatedPaths := []string{expiryTimesPath(storeDir)}
	if scan.hasTornWrite || scan.lastSeq < index.lastSeq || scan.indexedCount < index.messageCount ||
		isReplicated && index.lastSeq > snap.lastSeq {
		outdatedPaths = append(outdatedPaths, indexPath(storeDir))
	}
	for _, path := range outdatedPaths {
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	if scan.lastSeq >= snap.lastSeq || scan.hasCompressedBlock {
		return nil
	}
	numbers := blockNumbers(storeDir)
	newestNumber := slices.Max(append(numbers, 0))
	// A catch-up that starts again also replaces the blocks long after the snapshot, but its messages are still needed.
	catchUpPath, snapshotSeq := filepath.Join(storeDir, catchUpFile), strconv.FormatUint(snap.lastSeq, 10)
	catchUpSeq, _ := os.ReadFile(catchUpPath) // The file is usually missing.
	wasEndDeleted := newestNumber > scan.lastSeqBlock && !slices.Contains(numbers, scan.lastSeqBlock+1)
	wasEndConsumed := wasEndDeleted && string(catchUpSeq) != snapshotSeq &&
		modificationTime(blockPath(storeDir, newestNumber)).Sub(snap.savedAt) > catchUpStartDuration
	if !wasEndConsumed && !c.cluster.AllowDamagedData {
		return fsync.WriteFile(catchUpPath, []byte(snapshotSeq))
	}
	if !wasEndConsumed {
		c.report(blockPath(storeDir, newestNumber), reasonBehind)
		if wasEndDeleted {
			c.damage[len(c.damage)-1].UnlessConsumed = snap.lastSeq
		}
	}
	tombstone := encodeTombstone(snap.lastSeq, snap.savedAt, newBlockChecksum(storeDir, newestNumber+1))
	return fsync.WriteFile(blockPath(storeDir, newestNumber+1), tombstone)
}

// modificationTime returns the zero time if the file cannot be examined.
func modificationTime(path string) time.Time {
	info, err := os.Stat(path)
	if err != nil {
		return time.Time{}
	}
	return info.ModTime()
}
