package nodestore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// unknownEndFile is a file in the directory of a stream. It holds the time of the last start at which the stream may
// have lost its last sequence.
const unknownEndFile = "natstomp-unknown-end"

// PrepareAfterCrash prepares the streams in the data directory dir of a single node for the loss of their last
// sequences. JetStream deletes a block once it is consumed, and notes its last sequence in a later block. If a power
// cut loses that note, the stream seems to end with an older message, and uses the following sequences again.
//
// PrepareAfterCrash returns a time for each stream whose newest block has a message. If the stream's last message was
// stored after that time, no later message has ever been on disk.
func PrepareAfterCrash(dir string) (endKnownSinceByStream map[string]time.Time, _ error) {
	endKnownSinceByStream = make(map[string]time.Time)
	for _, streamDir := range streamDirs(dir) {
		if strings.HasPrefix(filepath.Base(streamDir), ".") { // The server was deleting the stream.
			continue
		}
		// A saved expiry time would delete the next message with its sequence (see
		// TestReusedSequenceDoesNotExpire). The server rebuilds the list.
		if err := os.RemoveAll(expiryTimesPath(streamDir)); err != nil {
			return nil, err
		}
		numbers, path := blockNumbers(streamDir), filepath.Join(streamDir, unknownEndFile)
		if len(numbers) > 0 && endsWithMessage(streamDir, numbers) {
			text, _ := os.ReadFile(path) // The file is usually missing, which gives the zero time.
			endKnownSinceByStream[filepath.Base(streamDir)], _ = time.Parse(time.RFC3339Nano, string(text))
		} else if len(numbers) > 1 { // The server may delete the newest block, so the next start could not tell.
			if err := fsync.WriteFile(path, time.Now().AppendFormat(nil, time.RFC3339Nano)); err != nil {
				return nil, err
			}
		}
	}
	return endKnownSinceByStream, nil
}

// EmptyUnwrittenFiles truncates the settings and positions in the data directory dir that consist of zeros. A power cut
// can keep the size of a new file without its content. The other checks then treat it like one that has lost both.
func EmptyUnwrittenFiles(dir string) (err error) {
	for _, streamDir := range allStreamDirs(dir) {
		for _, owner := range append(subdirs(filepath.Join(streamDir, "obs")), streamDir) {
			for _, name := range []string{"meta.key", "meta.inf", "meta.sum", "o.dat"} {
				path := filepath.Join(owner, name)
				content, _ := os.ReadFile(path) // NATS reports an unreadable file.
				if len(content) > 0 && len(bytes.TrimLeft(content, "\x00")) == 0 {
					err = errors.Join(err, os.Truncate(path, 0))
				}
			}
		}
	}
	return err
}

// hasUnwrittenSector reports whether encrypted data has a run of zeros that is too long to be chance.
func hasUnwrittenSector(encrypted []byte) bool {
	return bytes.Contains(encrypted, make([]byte, checksumBytes))
}

// endsWithMessage reports whether the server will find a message in the last of the given blocks. For an encrypted
// block, it checks that there are no unwritten sectors, and that the size is not that of mere tombstones. The size does
// not matter for a stream's only block, because no older message can be mistaken for the last.
func endsWithMessage(streamDir string, numbers []int) bool {
	const tombstoneBytes = fsync.RecordHeaderBytes + checksumBytes
	number := numbers[len(numbers)-1]
	block, _ := os.ReadFile(blockPath(streamDir, number)) // FindDamage reports an unreadable file.
	if exists(filepath.Join(streamDir, "meta.key")) {
		return (len(numbers) == 1 || len(block)%tombstoneBytes != 0) && !hasUnwrittenSector(block)
	}
	for part := range blockParts(block, newBlockChecksum(streamDir, number)) {
		if !part.isValid || part.seq&fsync.TombstoneFlag == 0 {
			return part.isValid
		}
	}
	return false
}

// removeIndexOfEmptyBlock works around a defect of nats-server 2.15. The server trusts an index if the newest block
// ends with the checksum that the index has saved, which is zero for an empty block. A power cut can leave zeros at the
// end of a block, and the server would then ignore all its messages. See TestBlockThatEndsWithZeros.
func removeIndexOfEmptyBlock(storeDir string) error {
	index, _ := os.ReadFile(indexPath(storeDir)) // The server rebuilds an index that it cannot read.
	numbers := blockNumbers(storeDir)
	if len(numbers) == 0 || !bytes.HasSuffix(index[:max(len(index)-checksumBytes, 0)], make([]byte, checksumBytes)) {
		return nil
	}
	if info, err := os.Stat(blockPath(storeDir, numbers[len(numbers)-1])); err == nil && info.Size() > 0 {
		return os.Remove(indexPath(storeDir))
	}
	return nil
}
