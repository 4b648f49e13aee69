package overflow

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"time"
)

const (
	// readBytes is how much Pop reads, unless the first message is larger.
	readBytes = 32 << 10
	// A queue with maxSharedRanges ranges continues in a log of its own, where its records are adjacent. That bounds
	// the memory of a queue that gets only some of the messages in its log.
	maxSharedRanges = 4_096
)

// Subscriber owns a Queue. It may call the methods of its Queue with its own lock held.
type Subscriber interface {
	// StalledFor returns how long the client has not read or acked anything. It is called about once a second.
	StalledFor() time.Duration
	// Evict treats the client as a slow consumer. It must close the Queue.
	Evict()
}

// Message is an element of a Queue.
type Message struct {
	Data            []byte
	ExpiresAtMillis int64 // Unix time, or 0 if the message does not expire
}

// Queue is the first-in, first-out overflow of one subscription. Its methods are safe for concurrent use, except that
// only one goroutine at a time may call Pop.
type Queue struct {
	store      *Store
	user       string
	subscriber Subscriber
	stalledFor time.Duration // guarded by store.diskMu

	// Guarded by store.mu.
	logKey any
	ranges []recordRange // oldest first
	size   int           // the bytes of all ranges
}

// recordRange is a series of adjacent records in a block.
type recordRange struct {
	block      *block
	start, end int
}

// Open returns an empty Queue, which the caller must close. Queues with an equal logKey share the messages that they
// push one after the other, if those are equal. The key affects only the space that they need. The queues of one user
// count together when the Store chooses which to evict.
func (s *Store) Open(logKey any, user string, subscriber Subscriber) *Queue {
	q := &Queue{store: s, logKey: logKey, user: user, subscriber: subscriber}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queues[q] = struct{}{}
	return q
}

// Push appends a copy of m, whose Data must not be empty. It returns false if there is no room. If isShared is true,
// other queues get the same slice, and its contents never change.
func (q *Queue) Push(m Message, isShared bool) bool {
	s := q.store
	s.mu.Lock()
	defer s.mu.Unlock()
	last := &recordRange{}
	if len(q.ranges) > 0 {
		last = &q.ranges[len(q.ranges)-1]
	}
	if len(q.ranges) >= maxSharedRanges {
		q.logKey = q
	}
	// Another queue may just have appended this message. If q already has the last record, the message is a new one.
	l := s.logs[q.logKey]
	if l == nil || last.block == l.block && last.end == l.block.size || !l.endsWith(m, isShared) {
		if l = s.appendRecord(q, m, isShared); l == nil {
			return false
		}
	}
	if b := l.block; last.block == b && last.end == l.lastOffset {
		last.end = b.size
	} else {
		q.ranges = append(q.ranges, recordRange{b, l.lastOffset, b.size})
		b.rangeCount++
	}
	q.size += recordHeaderBytes + len(m.Data)
	return true
}

// Pop removes and returns up to maxCount of the oldest messages, and at least one unless q is empty or closed. Expired
// messages are returned too, but do not count. The caller must not modify the messages. Pop may wait for the disk. It
// returns an error if a file is unreadable or damaged.
func (q *Queue) Pop(maxCount int) (messages []Message, err error) {
	s := q.store
	s.mu.Lock()
	if len(q.ranges) == 0 {
		s.mu.Unlock()
		return nil, nil
	}
	r, b := q.ranges[0], *q.ranges[0].block
	s.mu.Unlock()
	messages, size, err := b.readMessages(r.start, r.end, maxCount)
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(q.ranges) == 0 { // It was closed during the read.
		return nil, nil
	}
	q.size -= size
	if q.ranges[0].start += size; q.ranges[0].start == q.ranges[0].end {
		q.ranges = q.ranges[1:]
		s.release(r.block)
	}
	return messages, err
}

// Close discards the messages. Push must not be called afterwards.
func (q *Queue) Close() {
	s := q.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range q.ranges {
		s.release(r.block)
	}
	q.ranges, q.size = nil, 0
	delete(s.queues, q)
}

// readMessages returns up to maxCount messages from the beginning of a range, and the size of their records.
func (b *block) readMessages(start, end, maxCount int) (messages []Message, size int, err error) {
	data, err := b.read(start, min(end-start, readBytes))
	if err == nil && recordSize(data) > len(data) {
		data, err = b.read(start, min(end-start, recordSize(data)))
	}
	if err != nil {
		return nil, 0, err
	}
	nowMillis := time.Now().UnixMilli()
	for maxCount > 0 && len(data) > recordHeaderBytes {
		n := recordSize(data)
		if n <= recordHeaderBytes || n > len(data) || crc32.ChecksumIEEE(data[expiryOffset:n]) != binary.BigEndian.Uint32(data[checksumOffset:]) {
			break
		}
		m := Message{data[recordHeaderBytes:n], int64(binary.BigEndian.Uint64(data[expiryOffset:]))}
		if m.ExpiresAtMillis == 0 || m.ExpiresAtMillis > nowMillis {
			maxCount--
		}
		messages, size, data = append(messages, m), size+n, data[n:]
	}
	if len(messages) == 0 {
		return nil, 0, fmt.Errorf("the file %s is damaged", b.file.path)
	}
	return messages, size, nil
}

// recordSize returns the size of the record at the start of data.
func recordSize(data []byte) int { return recordHeaderBytes + int(binary.BigEndian.Uint32(data)) }

func (b *block) read(offset, size int) ([]byte, error) {
	if b.file == nil {
		return b.data[offset : offset+size], nil
	}
	return b.file.read(offset, size)
}
