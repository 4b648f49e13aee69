package stream

import (
	"context"
	"encoding/json"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

// BatchRequest is the body of a batched Direct Get request (NATS ADR-31). The server sends the messages to the reply
// inbox one by one.
type BatchRequest struct {
	Sequence    uint64 `json:"seq"`
	Subject     string `json:"next_by_subj"`
	MaxMessages int    `json:"batch"`
	MaxBytes    int    `json:"max_bytes"`
}

// readBatch fetches the next messages with one Direct Get request and delivers them. hasMore is false if the responding
// server has no further messages. That server may be a lagging replica.
func (r *Browser) readBatch(ctx context.Context) (hasMore bool, err error) {
	params := BatchRequest{Sequence: r.nextSeq, Subject: subjectFilterForRequest(r.Filters), MaxMessages: MaxPageMessages, MaxBytes: min(r.Receiver.FreeBytes(), MaxPageBytes)}
	if r.Limit > 0 && r.DeliveryOptions.Selector == nil {
		params.MaxMessages = min(params.MaxMessages, r.Limit-r.numDelivered)
	}
	return GetBatch(ctx, r.Broker, r.Stream, params, r.lastSeq, r.handleMessage)
}

// GetBatch sends one Direct Get request to a stream, and calls handle for each message up to lastSeq. It stops at the
// first error of handle. hasMore is false if the responding server, which may be a lagging replica, has no further
// messages up to lastSeq.
func GetBatch(ctx context.Context, b *broker.Broker, streamName string, params BatchRequest, lastSeq uint64,
	handle func(m *nats.Msg, seq uint64, storedAt time.Time) error,
) (hasMore bool, err error) {
	nc := b.ControlConn
	responses := make(chan *nats.Msg, params.MaxMessages+1) // A status follows the messages.
	sub, err := nc.ChanSubscribe(nc.NewInbox(), responses)
	if err != nil {
		return false, err
	}
	defer func() { _ = sub.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	request, err := json.Marshal(params)
	if err != nil {
		return false, err
	}
	if err := nc.PublishRequest(b.APIPrefix()+"DIRECT.GET."+streamName, sub.Subject, request); err != nil {
		return false, err
	}
	for range params.MaxMessages {
		var m *nats.Msg
		select {
		case m = <-responses:
		case <-ctx.Done():
			return false, ctx.Err()
		}
		seq, storedAt, ok := ParseSequenceAndTime(m)
		if !ok {
			numPending := m.Header.Get("Nats-Num-Pending")
			return numPending != "" && numPending != "0", nil
		}
		if seq > lastSeq {
			return false, nil
		}
		if err := handle(&nats.Msg{Subject: message.LastHeaderValue(m.Header, "Nats-Subject"), Header: m.Header, Data: m.Data}, seq, storedAt); err != nil {
			return false, err
		}
	}
	return true, nil
}

// ParseSequenceAndTime returns the stream sequence and storage time of a message in a Direct Get response, or of one
// that a stream has republished. It returns false for any other message, such as the status that ends a batch.
func ParseSequenceAndTime(m *nats.Msg) (seq uint64, storedAt time.Time, ok bool) {
	seq, err := strconv.ParseUint(message.LastHeaderValue(m.Header, "Nats-Sequence"), 10, 64)
	if err != nil {
		return 0, storedAt, false
	}
	storedAt, err = time.Parse(time.RFC3339Nano, message.LastHeaderValue(m.Header, "Nats-Time-Stamp"))
	return seq, storedAt, err == nil
}
