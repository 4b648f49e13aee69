package ackwindow

// Message is a live message that waits for room in a subscription's window.
type Message struct {
	HeadersAndBody []byte // the encoded MESSAGE frame from the destination header onward; must not be modified
	IsShared       bool   // other subscriptions use the same HeadersAndBody
	SenderConnID   string
	Size           int // the bytes that the message counts toward the connection's limit
	next           *Message
}

// MessageOverheadBytes is the memory that a waiting Message needs in addition to its frame.
const MessageOverheadBytes = 96

// Backlog is a first-in, first-out queue of waiting messages. It has no limit of its own.
type Backlog struct {
	first, last *Message
	size        int
}

// IsEmpty reports whether no message is waiting.
func (b *Backlog) IsEmpty() bool { return b.first == nil }

// Push appends m.
func (b *Backlog) Push(m *Message) {
	if b.first == nil {
		b.first = m
	} else {
		b.last.next = m
	}
	b.last = m
	b.size += m.Size
}

// Pop removes and returns the oldest message. The backlog must not be empty.
func (b *Backlog) Pop() *Message {
	m := b.first
	if b.first = m.next; b.first == nil {
		b.last = nil
	}
	b.size -= m.Size
	return m
}

// Clear removes all messages and returns the sum of their sizes.
func (b *Backlog) Clear() (size int) {
	size = b.size
	*b = Backlog{}
	return size
}
