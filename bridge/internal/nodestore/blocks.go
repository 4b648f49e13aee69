package nodestore

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"iter"
	"path/filepath"
	"strconv"
	"time"

	"github.com/minio/highwayhash"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// checksumBytes is the size of the checksum that ends each record; see fsync.RecordHeaderBytes for the layout.
	checksumBytes = 8
	// compressedPrefix starts a block that is compressed as a whole.
	compressedPrefix = "cmp\x01"
	// sectorBytes is the smallest unit that a disk writes.
	sectorBytes = 512
	// maxFalseRecords limits the checksums that findRecord computes, because a message can imitate many records.
	maxFalseRecords = 100
)

// blockPart is a valid record of a block file, or the invalid bytes between two records.
type blockPart struct {
	isValid bool
	// seq is the sequence of a valid record, including its flags.
	seq uint64
	// isTorn is true if invalid bytes look like a write that did not reach the disk completely.
	isTorn bool
}

// newChecksum returns the hash that nats-server uses for the file or directory with the given name.
func newChecksum(name string) hash.Hash64 {
	key := sha256.Sum256([]byte(name))
	h, _ := highwayhash.New64(key[:]) // The key has the required length.
	return h
}

func newBlockChecksum(storeDir string, number int) hash.Hash64 {
	return newChecksum(filepath.Base(storeDir) + "-" + strconv.Itoa(number))
}

// encodeTombstone returns a record that notes the deletion of a message.
func encodeTombstone(seq uint64, timestamp time.Time, h hash.Hash64) []byte {
	record := binary.LittleEndian.AppendUint32(nil, fsync.RecordHeaderBytes+checksumBytes)
	record = binary.LittleEndian.AppendUint64(record, seq|fsync.TombstoneFlag)
	record = binary.LittleEndian.AppendUint64(record, uint64(timestamp.UnixNano()))
	h.Write(record[4:])
	return h.Sum(append(record, 0, 0))
}

// hasValidChecksum reports whether data ends with the checksum of the bytes before it.
func hasValidChecksum(data []byte, name string) bool {
	end := len(data) - checksumBytes
	if end < 0 {
		return false
	}
	h := newChecksum(name)
	h.Write(data[:end])
	return h.Sum64() == binary.LittleEndian.Uint64(data[end:])
}

// blockParts splits the content of a block file into its parts.
func blockParts(block []byte, h hash.Hash64) iter.Seq[blockPart] {
	return func(yield func(blockPart) bool) {
		for start, end := 0, 0; start < len(block); start = end {
			var part blockPart
			if length := validRecordLength(block[start:], h); length > 0 {
				part, end = blockPart{isValid: true, seq: binary.LittleEndian.Uint64(block[start+4:])}, start+length
			} else {
				end = findRecord(block, start+1, h)
				part.isTorn = isTorn(block, start, end)
			}
			if !yield(part) {
				return
			}
		}
	}
}

// claimedLength returns the length field of the record at the start of data, or 0 if the record does not fit in data.
func claimedLength(data []byte) int {
	if len(data) < fsync.RecordHeaderBytes+checksumBytes {
		return 0
	}
	if length := int(binary.LittleEndian.Uint32(data) &^ fsync.HasHeadersFlag); length <= len(data) {
		return length
	}
	return 0
}

// validRecordLength returns the length of the record at the start of data, or 0 if the record is invalid.
func validRecordLength(data []byte, h hash.Hash64) int {
	end := claimedLength(data) - checksumBytes
	if end < fsync.RecordHeaderBytes {
		return 0
	}
	subjectEnd := fsync.RecordHeaderBytes + int(binary.LittleEndian.Uint16(data[20:]))
	messageStart := subjectEnd
	if binary.LittleEndian.Uint32(data)&fsync.HasHeadersFlag != 0 {
		messageStart += 4
	}
	// The checksum does not cover the length of the headers.
	if messageStart > end || messageStart > subjectEnd && binary.LittleEndian.Uint32(data[subjectEnd:]) > uint32(end-messageStart) {
		return 0
	}
	h.Reset()
	h.Write(data[4:20])
	h.Write(data[fsync.RecordHeaderBytes:subjectEnd])
	h.Write(data[messageStart:end])
	if h.Sum64() != binary.LittleEndian.Uint64(data[end:]) {
		return 0
	}
	return end + checksumBytes
}

// findRecord returns the offset of the first valid record at or after start, or the length of the block.
func findRecord(block []byte, start int, h hash.Hash64) int {
	for falseCount := 0; start < len(block) && falseCount < maxFalseRecords; start++ {
		// A real sequence is below 2^48, and a real timestamp is at least 2^60 ns.
		if data := block[start:]; claimedLength(data) > 0 && data[10] == 0 && data[11]<<2 == 0 && data[19] >= 0x10 {
			if validRecordLength(data, h) > 0 {
				return start
			}
			falseCount++
		}
	}
	return len(block)
}

// isTorn reports whether the invalid bytes block[start:end] can be the result of a power cut. The file then ends in the
// middle of a record, or has zeros in place of the sectors that were not written.
func isTorn(block []byte, start, end int) bool {
	var zeros [sectorBytes]byte
	if end == len(block) && (claimedLength(block[start:]) == 0 || bytes.HasSuffix(block, zeros[:checksumBytes])) {
		return true
	}
	for start < end {
		length := min(sectorBytes-start%sectorBytes, end-start)
		if bytes.Equal(block[start:start+length], zeros[:length]) {
			return true
		}
		start += length
	}
	return false
}
