package session

// waitingMessage is a live message that waits for room in a subscription's window.
type waitingMessage struct {
	headersAndBody []byte // the encoded MESSAGE frame from the destination header onward; must not be modified
	isShared       bool   // other subscriptions use the same headersAndBody
	senderConnID   string
	size           int // the bytes that the message counts toward the connection's limit
	next           *waitingMessage
}

// waitingMessageOverheadBytes is the memory that a waiting waitingMessage needs in addition to its frame.
const waitingMessageOverheadBytes = 96

// liveBacklog is a first-in, first-out queue of waiting messages. It has no limit of its own.
type liveBacklog struct {
	first, last *waitingMessage
	size        int
}

// isEmpty reports whether no message is waiting.
func (b *liveBacklog) isEmpty() bool { return b.first == nil }

// push appends m.
func (b *liveBacklog) push(m *waitingMessage) {
	if b.first == nil {
		b.first = m
	} else {
		b.last.next = m
	}
	b.last = m
	b.size += m.size
}

// pop removes and returns the oldest message. The backlog must not be empty.
func (b *liveBacklog) pop() *waitingMessage {
	m := b.first
	if b.first = m.next; b.first == nil {
		b.last = nil
	}
	b.size -= m.size
	return m
}

// clear removes all messages and returns the sum of their sizes.
func (b *liveBacklog) clear() (size int) {
	size = b.size
	*b = liveBacklog{}
	return size
}
