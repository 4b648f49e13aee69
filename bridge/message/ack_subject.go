package message

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// AckSubjectPrefix starts the reply subject of every JetStream delivery.
const AckSubjectPrefix = "$JS.ACK."

// DeliveryInfo is the metadata that JetStream encodes in the reply subject of a delivery.
type DeliveryInfo struct {
	Stream           string
	Consumer         string
	Sequence         uint64    // stream sequence
	ConsumerSequence uint64    // position among the consumer's deliveries
	DeliveryCount    uint64    // deliveries of this message, including this one
	NumPending       uint64    // messages that the consumer has not delivered yet
	StoredAt         time.Time // when the stream stored the message
}

// ParseAckSubject parses the reply subject of a JetStream delivery, to which acks are sent (NATS ADR-15). It returns
// false for any other subject. Callers use that to tell the server's status messages from deliveries. Unlike the parser
// in nats.go, it does not allocate.
func ParseAckSubject(ackSubject string) (info DeliveryInfo, ok bool) {
	// An ack subject has a short and a long form. The long form has two extra tokens at the start: the JetStream domain
	// and the account hash.
	const shortAckSubjectTokenCount = 7
	rest, ok := strings.CutPrefix(ackSubject, AckSubjectPrefix)
	if !ok {
		return info, false
	}
	if strings.Count(rest, ".") >= shortAckSubjectTokenCount {
		_, rest, _ = strings.Cut(rest, ".")
		_, rest, _ = strings.Cut(rest, ".")
	}
	info.Stream, rest, _ = strings.Cut(rest, ".")
	info.Consumer, rest, _ = strings.Cut(rest, ".")
	var storedAtNanos uint64
	for _, field := range [...]*uint64{&info.DeliveryCount, &info.Sequence, &info.ConsumerSequence, &storedAtNanos, &info.NumPending} {
		if *field, rest, ok = cutNumber(rest); !ok {
			return DeliveryInfo{}, false
		}
	}
	info.StoredAt = time.Unix(0, int64(storedAtNanos))
	return info, true
}

// AckSubject is the inverse of ParseAckSubject. The server accepts acks on such a subject although it has not sent it,
// and identifies the message only by its stream sequence.
func AckSubject(info DeliveryInfo) string {
	var storedAtNanos int64
	if !info.StoredAt.IsZero() {
		storedAtNanos = info.StoredAt.UnixNano()
	}
	return fmt.Sprintf("$JS.ACK.%s.%s.%d.%d.%d.%d.%d",
		info.Stream, info.Consumer, info.DeliveryCount, info.Sequence, info.ConsumerSequence, storedAtNanos, info.NumPending)
}

// ConfirmAcks waits until a consumer has processed the acks and nacks that were sent on conn so far, or ctx ends.
func ConfirmAcks(ctx context.Context, conn *nats.Conn, stream, consumer string) error {
	// JetStream processes a consumer's acks in order, so any response confirms the earlier ones. This is a progress
	// report for a message that does not exist. There would be no response for sequence 0.
	subject := AckSubject(DeliveryInfo{Stream: stream, Consumer: consumer, DeliveryCount: 1, Sequence: 999_999_999_999_999_999})
	_, err := conn.RequestWithContext(ctx, subject, []byte("+WPI"))
	return err
}

// MinAckWait returns the shortest time after which a consumer may redeliver an unacked message.
func MinAckWait(cfg *jetstream.ConsumerConfig) time.Duration {
	return slices.Min(append([]time.Duration{cfg.AckWait}, cfg.BackOff...))
}

// cutNumber parses the first dot-separated token as a decimal number and returns the remaining tokens. It does not
// check for overflow, and is about three times as fast as strconv.
func cutNumber(tokens string) (n uint64, rest string, ok bool) {
	i := 0
	for ; i < len(tokens) && tokens[i]-'0' <= 9; i++ {
		n = 10*n + uint64(tokens[i]-'0')
	}
	rest, hasDot := strings.CutPrefix(tokens[i:], ".")
	return n, rest, i > 0 && (hasDot || rest == "")
}
