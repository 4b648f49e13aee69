package nodestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"slices"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

// RemoveFalseTombstones repairs data that nats-server 2.15.3 has written. When that version drops a block of mere
// tombstones, it writes a tombstone for the last message of the stream, even if that message is still stored. The
// recovery from a crash would delete the message. See TestCompactionDeletesLastMessage in test/natsserver.
//
// Such a tombstone has no timestamp. Removing it is always safe, because a real deletion writes its own. Call
// RemoveFalseTombstones after FindDamage. It reads all blocks of the streams in the data directory dir.
//
// It also does the work of removeIndexOfEmptyBlock for encrypted streams, whose indexes cannot be read. There, the
// zeros come from a write that was torn within a message's own zeros.
func RemoveFalseTombstones(dir string, e Encryption) (err error) {
	for _, streamDir := range allStreamDirs(dir) {
		var lastMessageSeq uint64
		numbers := blockNumbers(streamDir)
		for i, number := range numbers {
			block, readErr := os.ReadFile(blockPath(streamDir, number))
			if readErr != nil || !e.CryptBlock(streamDir, number, block) {
				continue // FindDamage or the server reports the file.
			}
			size := len(block)
			endsWithZeros := size > 0 && (size < checksumBytes || bytes.HasSuffix(block, make([]byte, checksumBytes)))
			if e.IsEnabled && i == len(numbers)-1 && endsWithZeros {
				err = errors.Join(err, os.RemoveAll(indexPath(streamDir)))
			}
			if block, lastMessageSeq = dropFalseTombstones(block, lastMessageSeq); len(block) < size && e.CryptBlock(streamDir, number, block) {
				err = errors.Join(err, fsync.WriteFile(blockPath(streamDir, number), block))
			}
		}
	}
	return err
}

// dropFalseTombstones changes block in place. lastMessageSeq is the sequence of the last message in the earlier blocks,
// and newLastMessageSeq also covers this one.
func dropFalseTombstones(block []byte, lastMessageSeq uint64) (_ []byte, newLastMessageSeq uint64) {
	for start := 0; ; {
		length := claimedLength(block[start:])
		if length < fsync.RecordHeaderBytes+checksumBytes {
			return block, lastMessageSeq
		}
		seq := binary.LittleEndian.Uint64(block[start+4:])
		timestamp := binary.LittleEndian.Uint64(block[start+12:])
		if seq == lastMessageSeq|fsync.TombstoneFlag && timestamp == 0 {
			block = slices.Delete(block, start, start+length)
			continue
		}
		if seq&(fsync.TombstoneFlag|fsync.ErasedFlag) == 0 {
			lastMessageSeq = seq
		}
		start += length
	}
}
