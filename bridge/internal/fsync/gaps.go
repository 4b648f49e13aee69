package fsync

import (
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"
)

// A block file is a series of records. Each has a length (4 bytes), a sequence (8), a timestamp (8), the length of the
// subject (2), the subject, the length of the headers (4, only if it has headers), the message, and a checksum (8).
// Numbers are little-endian.
const (
	RecordHeaderBytes = 22
	HasHeadersFlag    = 1 << 31 // in the length
	ErasedFlag        = 1 << 63 // in the sequence; the record is a placeholder for a message
	TombstoneFlag     = 1 << 62 // in the sequence; the record notes the deletion of an earlier message
)

// DecryptFunc decrypts a block in place, if it is encrypted. It returns false if it lacks the key.
type DecryptFunc func(streamDir string, number int, block []byte) bool

// FindGaps finds the places where a power cut may have lost messages although later ones survived. For each affected
// stream in natstomp's account, it returns the first sequence after each gap, in ascending order. storeDir is the
// "jetstream" directory of a server that is not running. Unreadable files are left for the server to report.
//
// When a block is full, JetStream continues in a new file, which can reach the disk before the end of the previous one.
// That is likely, because the first writes to a new block are synchronous (see compactionGuard).
//
// Compaction leaves the same kind of gap where messages were consumed. A gap therefore never justifies deleting the
// only copy of a message.
func FindGaps(storeDir string, decrypt DecryptFunc) map[string][]uint64 {
	gaps := make(map[string][]uint64)
	streamsDir := filepath.Join(storeDir, globalAccountStreamsDir)
	streamDirs, _ := os.ReadDir(streamsDir)
	for _, st := range streamDirs {
		if seqs := findGapsInBlocks(filepath.Join(streamsDir, st.Name()), decrypt); len(seqs) > 0 {
			gaps[st.Name()] = seqs
		}
	}
	return gaps
}

// gapSearchBytes is the amount of data without a gap after which the older blocks count as synced. It is the most
// that a node has in flight to one stream. A complete block proves nothing: it can reach the disk before older ones.
const gapSearchBytes = 32 << 20

// findGapsInBlocks searches backward from the newest block. A missing block is not a gap: JetStream has removed it
// because its messages were consumed.
func findGapsInBlocks(streamDir string, decrypt DecryptFunc) (seqs []uint64) {
	dir := trackedDir{path: filepath.Join(streamDir, blockDirName), shouldSync: isBlockFile}
	if _, err := dir.refreshListing(); err != nil || len(dir.fileNames) < 2 {
		return nil
	}
	var nextSeq uint64 // the first sequence in the following block, or 0 if that block has no messages
	bytesSinceGap := 0
	for i, name := range slices.Backward(dir.fileNames) {
		block, err := os.ReadFile(dir.filePath(name))
		if err != nil {
			break
		}
		if !decrypt(streamDir, blockNumber(name), block) {
			block = nil // The key of a new block can be missing too.
		}
		firstSeq, lastSeq := sequenceRange(block)
		if nextSeq > 0 && nextSeq != lastSeq+1 {
			seqs, bytesSinceGap = slices.Insert(seqs, 0, nextSeq), 0
		} else if bytesSinceGap += len(block); bytesSinceGap >= gapSearchBytes {
			break
		}
		if nextSeq = firstSeq; i > 0 && blockNumber(dir.fileNames[i-1]) != blockNumber(name)-1 {
			nextSeq = 0
		}
	}
	return seqs
}

// sequenceRange returns the sequences of the first and the last complete message in a block, or zeros if it has none.
func sequenceRange(block []byte) (firstSeq, lastSeq uint64) {
	for len(block) >= RecordHeaderBytes {
		length := int(binary.LittleEndian.Uint32(block) &^ HasHeadersFlag)
		if length < RecordHeaderBytes || length > len(block) {
			break
		}
		if seq := binary.LittleEndian.Uint64(block[4:]) &^ ErasedFlag; seq != 0 && seq&TombstoneFlag == 0 {
			if lastSeq = seq; firstSeq == 0 {
				firstSeq = seq
			}
		}
		block = block[length:]
	}
	return firstSeq, lastSeq
}
