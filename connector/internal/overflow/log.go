package overflow

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"weak"
)

const (
	// A block is full at maxBlockBytes. If there are many logs, it is full sooner, so that the blocks that are being
	// filled need about openBlocksBytes of memory together. Every block counts as at least minBlockBytes, which bounds
	// the number of blocks.
	minBlockBytes, maxBlockBytes = 32 << 10, 1 << 20
	openBlocksBytes              = 8 << 20
	// A record is the size of a message and its checksum, each in four bytes, followed by the message.
	recordHeaderBytes = 8
)

// log is the end of a series of blocks. It exists as long as a queue refers to its last block.
type log struct {
	block      *block // the last block
	lastOffset int    // where the last record starts

	// lastSharedBuffer identifies the message of the last record if that was shared. Comparing a large message for each
	// queue would be slow.
	lastSharedBuffer weak.Pointer[byte]
}

// block is a series of whole records.
type block struct {
	logKey     any
	data       []byte // only appended to; nil once the block has been written or released
	file       *file  // nil until the block has been written
	size       int
	isFull     bool
	rangeCount int // the number of ranges of all queues that refer to the block
}

// chargedBytes returns how much b counts toward the limit of the Store.
func (b *block) chargedBytes() int { return max(b.size, minBlockBytes) }

// endsWith reports whether the last record is known to hold message.
func (l *log) endsWith(message []byte, isShared bool) bool {
	if isShared {
		return l.lastSharedBuffer.Value() == &message[0]
	}
	return l.block.data != nil && bytes.Equal(l.block.data[l.lastOffset+recordHeaderBytes:], message)
}

// appendRecord adds a message to the log with the given key, and returns that log. It returns nil if there is no room.
// The caller holds s.mu, and must add a range for the record.
func (s *Store) appendRecord(logKey any, message []byte, isShared bool) *log {
	size := recordHeaderBytes + len(message)
	if s.usedBytes+max(size, minBlockBytes) > s.limitBytes || s.unwrittenBytes+size > s.cfg.MaxUnwrittenBytes {
		return nil
	}
	l, fullBytes := s.logs[logKey], min(max(openBlocksBytes/(len(s.logs)+1), minBlockBytes), maxBlockBytes)
	switch {
	case l == nil:
		l = &log{block: &block{logKey: logKey}}
		s.logs[logKey] = l
	case l.block.isFull:
		l.block = &block{logKey: logKey, data: make([]byte, 0, (fullBytes/size+1)*size)}
	default:
		s.usedBytes -= l.block.chargedBytes()
	}
	b := l.block
	b.data = binary.BigEndian.AppendUint32(b.data, uint32(len(message)))
	b.data = append(binary.BigEndian.AppendUint32(b.data, crc32.ChecksumIEEE(message)), message...)
	l.lastOffset, b.size = b.size, len(b.data)
	s.usedBytes += b.chargedBytes()
	if l.lastSharedBuffer = (weak.Pointer[byte]{}); isShared {
		l.lastSharedBuffer = weak.Make(&message[0])
	}
	if b.isFull = b.size >= fullBytes; b.isFull {
		s.unwritten = append(s.unwritten, b)
		s.unwrittenBytes += b.size
	}
	if b.isFull || s.isNearlyFull() {
		s.wakeUp()
	}
	return l
}

// release removes one range of b, and frees b if that was its last. The caller holds s.mu.
func (s *Store) release(b *block) {
	if b.rangeCount--; b.rangeCount > 0 {
		return
	}
	if l := s.logs[b.logKey]; l != nil && l.block == b {
		delete(s.logs, b.logKey)
	}
	s.usedBytes -= b.chargedBytes()
	if s.dropFromMemory(b); b.file != nil {
		s.unused = append(s.unused, b)
		s.wakeUp()
	}
}
