package stream

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strconv"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// ErrInvalidMessageID means that a text is not the string form of a MessageID.
var ErrInvalidMessageID = errors.New("invalid message ID")

// MessageID identifies a message in a queue for as long as it stays there. The sequence alone would not, because a
// recreated queue starts its sequences again. The ID therefore also has a digest of the queue's name and of the time at
// which the message was stored.
type MessageID struct {
	// Sequence is the message's stream sequence.
	Sequence uint64
	digest   [6]byte
}

// NewMessageID returns the ID of a message in the queue channel. storedAtMillis is in Unix milliseconds.
func NewMessageID(channel string, sequence uint64, storedAtMillis int64) MessageID {
	id, sum := MessageID{Sequence: sequence}, sha256.Sum256(fmt.Appendf(nil, "%d %d %s", sequence, storedAtMillis, channel))
	copy(id.digest[:], sum[:])
	return id
}

// String returns the ID as 13 or more hexadecimal digits.
func (id MessageID) String() string { return fmt.Sprintf("%x%x", id.digest, id.Sequence) }

// ParseMessageID parses the result of MessageID.String. It returns ErrInvalidMessageID for any other text.
func ParseMessageID(text string) (id MessageID, err error) {
	digestLength := hex.EncodedLen(len(id.digest))
	if len(text) <= digestLength {
		return id, ErrInvalidMessageID
	}
	_, digestErr := hex.Decode(id.digest[:], []byte(text[:digestLength]))
	if id.Sequence, err = strconv.ParseUint(text[digestLength:], 16, 64); err != nil || digestErr != nil || id.Sequence == 0 {
		return MessageID{}, ErrInvalidMessageID
	}
	return id, nil
}

// ContainsMessage reports whether the message is still in the queue channel, which is stored under subject in the named
// stream. It asks the stream's leader. A stream that does not exist counts as empty.
func ContainsMessage(ctx context.Context, b *broker.Broker, streamName, subject, channel string, id MessageID) (bool, error) {
	m, err := b.GetFromLeader(ctx, streamName, map[string]any{"seq": id.Sequence})
	if errors.Is(err, jetstream.ErrMsgNotFound) || errors.Is(err, jetstream.ErrStreamNotFound) {
		return false, nil
	}
	return err == nil && m.Subject == subject && id == NewMessageID(channel, m.Sequence, m.Time.UnixMilli()), err
}
