package stream

import (
	"bytes"
	"encoding/json"
	"errors"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
)

// Byte patterns that let ParsePubAck recognize a successful PubAck without decoding JSON.
var pubAckPrefix, errorJSONKey, duplicateJSONKey = []byte(`{"stream":"`), []byte(`"error":`), []byte(`"duplicate":`)

// errNotPubAck means that the response to a publish did not come from JetStream.
var errNotPubAck = errors.New("response is not a JetStream acknowledgment")

// isPubAck reports whether the response to a publish comes from JetStream. A native subscriber to the same subject,
// such as a service, may respond too.
func isPubAck(m *nats.Msg) bool {
	return bytes.HasPrefix(m.Data, pubAckPrefix) || !errors.Is(ParsePubAck(m), errNotPubAck)
}

// ParsePubAck returns the result in JetStream's response to a publish: nil if the message was stored, and otherwise one
// of this package's errors or a *jetstream.APIError.
func ParsePubAck(m *nats.Msg) error {
	if message.IsNoResponders(m) {
		return ErrNoStream
	}
	if bytes.HasPrefix(m.Data, pubAckPrefix) && !bytes.Contains(m.Data, errorJSONKey) && !bytes.Contains(m.Data, duplicateJSONKey) {
		return nil
	}
	var ack struct {
		Error     *jetstream.APIError `json:"error"`
		Stream    string              `json:"stream"`
		Duplicate bool                `json:"duplicate"`
	}
	if err := json.Unmarshal(m.Data, &ack); err != nil {
		return errNotPubAck
	}
	switch {
	// JetStream always names the stream, even in an error response. A response without a stream name therefore comes
	// from another subscriber to the subject.
	case ack.Stream == "":
		return errNotPubAck
	case ack.Error == nil && ack.Duplicate:
		return ErrDuplicate
	case ack.Error == nil:
		return nil
	case strings.Contains(ack.Error.Description, "maximum bytes exceeded"):
		return &FullError{Limit: MaxBytes}
	case strings.Contains(ack.Error.Description, "maximum messages exceeded"),
		strings.Contains(ack.Error.Description, "maximum messages per subject exceeded"):
		return &FullError{Limit: MaxLength}
	case ack.Error.ErrorCode == codeWrongStream:
		return ErrBindingNotFound
	case ack.Error.ErrorCode == codeBatchesDisabled:
		return ErrBatchUnsupported
	case ack.Error.ErrorCode == codeTTLDisabled:
		return ErrTTLUnsupported
	}
	return ack.Error
}

// pubAckSequence returns the stream sequence in a PubAck.
func pubAckSequence(m *nats.Msg) uint64 {
	_, digits, _ := bytes.Cut(m.Data, []byte(`"seq":`))
	digits = digits[:len(digits)-len(bytes.TrimLeft(digits, "0123456789"))]
	sequence, _ := strconv.ParseUint(string(digits), 10, 64) // JetStream always sends a valid number.
	return sequence
}

// isRetryablePublishError reports whether a publish or ack that failed with err may succeed if it is sent again.
func isRetryablePublishError(err error) bool {
	if err == nil || isDisconnected(err) || errors.Is(err, ErrNoStream) {
		return err != nil
	}
	var apiErr *jetstream.APIError
	return errors.As(err, &apiErr) && (apiErr.Code == 503 || apiErr.Code == 429 || HasErrorCode(err, codeNotLeader, codeMessageIDBeingStored, codeBatchIncomplete, CodeConflictingWriteInProgress))
}
