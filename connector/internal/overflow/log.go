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
	// A record is the size of a message and a checksum of the rest, each in four bytes, followed by the expiry time in
	// eight bytes and the message.
	checksumOffset, expiryOffset, recordHeaderBytes = 4, 8, 16
)

// log is the end of a series of blocks. It exists as long as a queue refers to its last block.
type log struct {
	block               *block // the last block
	lastOffset          int    // where the last record starts
	lastExpiresAtMillis int64  // of the last record

	// lastSharedBuffer identifies the message of the last record if that was shared. Comparing a large message for each
	// queue would be slow.
	lastSharedBuffer weak.Pointer[byte]
}

// block is a series of whole records.
type block struct {
	logKey     any
	user       string // the user whose queue has started the block
	data       []byte // only appended to; nil once the block has been written or released
	file       *file  // nil until the block has been written
	size       int
	isFull     bool
	rangeCount int // the number of ranges of all queues that refer to the block
}

// chargedBytes returns how much b counts toward the limit of the Store.
func (b *block) chargedBytes() int { return max(b.size, minBlockBytes) }

// endsWith reports whether the last record is known to hold m.
func (l *log) endsWith(m Message, isShared bool) bool {
	if l.lastExpiresAtMillis != m.ExpiresAtMillis {
		return false
	}
	if isShared {
		return l.lastSharedBuffer.Value() == &m.Data[0]
	}
	return l.block.data != nil && bytes.Equal(l.block.data[l.lastOffset+recordHeaderBytes:], m.Data)
}

// appendRecord adds a message to the log of q, and returns that log. It returns nil if there is no room.
// The caller holds s.mu, and must add a range for the record.
func (s *Store) appendRecord(q *Queue, m Message, isShared bool) *log {
	logKey, size := q.logKey, recordHeaderBytes+len(m.Data)
	if !s.usedBytes.hasRoom(q.user, max(size, minBlockBytes), s.limitBytes) ||
		!s.unwrittenBytes.hasRoom(q.user, size, s.cfg.MaxUnwrittenBytes) {
		return nil
	}
	l, fullBytes := s.logs[logKey], min(max(openBlocksBytes/(len(s.logs)+1), minBlockBytes), maxBlockBytes)
	chargedBytes := 0
	switch {
	case l == nil:
		l = &log{block: &block{logKey: logKey, user: q.user}}
		s.logs[logKey] = l
	case l.block.isFull:
		l.block = &block{logKey: logKey, user: q.user, data: make([]byte, 0, (fullBytes/size+1)*size)}
	default:
		chargedBytes = l.block.chargedBytes()
	}
	b := l.block
	b.data = binary.BigEndian.AppendUint32(b.data, uint32(len(m.Data)))
	b.data = binary.BigEndian.AppendUint32(b.data, 0)
	b.data = append(binary.BigEndian.AppendUint64(b.data, uint64(m.ExpiresAtMillis)), m.Data...)
	binary.BigEndian.PutUint32(b.data[b.size+checksumOffset:], crc32.ChecksumIEEE(b.data[b.size+expiryOffset:]))
	l.lastOffset, b.size = b.size, len(b.data)
	l.lastExpiresAtMillis = m.ExpiresAtMillis
	s.usedBytes.add(b.user, b.chargedBytes()-chargedBytes)
	if l.lastSharedBuffer = (weak.Pointer[byte]{}); isShared {
		l.lastSharedBuffer = weak.Make(&m.Data[0])
	}
	if b.isFull = b.size >= fullBytes; b.isFull {
		s.unwritten = append(s.unwritten, b)
		s.unwrittenBytes.add(b.user, b.size)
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
	s.usedBytes.add(b.user, -b.chargedBytes())
	if s.dropFromMemory(b); b.file != nil {
		s.unused = append(s.unused, b)
		s.wakeUp()
	}
}
