package stream

import (
	"fmt"
	"slices"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

const (
	// maxStoredHeaderBytes is JetStream's limit on the size of a stored message's headers.
	maxStoredHeaderBytes = 64<<10 - 1
	// reservedHeaderBytes is kept free in both maxStoredHeaderBytes and max_payload for the headers that package stream
	// and the server add when a message is published.
	reservedHeaderBytes = 512
	// storageOverheadBytes is an upper bound on the space that a message needs in a stream besides its subject, headers
	// and body. It includes the headers that package stream adds.
	storageOverheadBytes = 256
)

// CheckSize returns broker.ErrTooLarge or ErrHeadersTooLarge if NATS would reject m because of its size, or would do so
// with extraHeaderBytes more bytes of headers. isForStream is true if the message goes to a JetStream stream.
// storedBytes is an upper bound on the number of bytes that m needs in a stream.
func CheckSize(conn *broker.Conn, m *nats.Msg, extraHeaderBytes int, isForStream bool) (storedBytes int, err error) {
	headerBytes := headerSize(m.Header)
	maxHeaderBytes := headerBytes + extraHeaderBytes + reservedHeaderBytes
	if isForStream && maxHeaderBytes > maxStoredHeaderBytes {
		return 0, fmt.Errorf("%w: %d bytes", ErrHeadersTooLarge, headerBytes)
	}
	// MaxPayload is 0 until the first connection succeeds.
	if maxPayload := conn.MaxPayload(); maxPayload > 0 && int64(len(m.Data)+maxHeaderBytes) > maxPayload {
		return 0, broker.ErrTooLarge
	}
	return len(m.Subject) + headerBytes + len(m.Data) + storageOverheadBytes, nil
}

// CheckStreamLimit returns broker.ErrTooLarge if one of msgs exceeds the max_msg_size that an operator has set on a
// stream.
func CheckStreamLimit(cfg *jetstream.StreamConfig, msgs []*nats.Msg) error {
	isTooLarge := func(m *nats.Msg) bool {
		return headerSize(m.Header)+len(m.Data)+reservedHeaderBytes > int(cfg.MaxMsgSize)
	}
	if cfg.MaxMsgSize > 0 && slices.ContainsFunc(msgs, isTooLarge) {
		return broker.ErrTooLarge
	}
	return nil
}

// headerSize returns the size in bytes of h in the NATS wire format.
func headerSize(h nats.Header) int {
	if len(h) == 0 {
		return 0
	}
	size := len("NATS/1.0\r\n\r\n")
	for name, values := range h {
		for _, v := range values {
			size += len(name) + len(v) + len(": \r\n")
		}
	}
	return size
}
