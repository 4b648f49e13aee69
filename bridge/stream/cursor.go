package stream

import (
	"context"
	"encoding/json"
	"errors"
	"math"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

// cursor reads the stored messages of one subject filter in order, without a consumer. It uses Direct Get, which reads
// in batches, until that finds no more messages. A replica that lacks the newest messages may have responded, so the
// cursor then asks the stream's leader for the rest, one by one.
type cursor struct {
	broker           *broker.Broker
	stream, filter   string
	nextSeq, lastSeq uint64
	usesDirectGet    bool // must be false if the stream does not allow Direct Get
}

func (c *cursor) isDone() bool { return c.nextSeq > c.lastSeq }

// read sends one request, and calls handle for each message. It stops at the first error of handle. After an error,
// the next call continues after the last message that was handled.
func (c *cursor) read(ctx context.Context, maxMessages, maxBytes int, handle func(m *nats.Msg, seq uint64, storedAt time.Time) error) error {
	return c.readPage(ctx, min(maxMessages, MaxPageMessages), min(maxBytes, MaxPageBytes), handle)
}

// readPage is like read, but allows pages of any size.
func (c *cursor) readPage(ctx context.Context, maxMessages, maxBytes int,
	handle func(m *nats.Msg, seq uint64, storedAt time.Time) error,
) error {
	advance := func(m *nats.Msg, seq uint64, storedAt time.Time) error {
		err := handle(m, seq, storedAt)
		if err == nil {
			c.nextSeq = seq + 1
		}
		return err
	}
	c.usesDirectGet = c.usesDirectGet && !c.broker.MayHaveDamagedReplica()
	if c.usesDirectGet {
		count := int(min(uint64(maxMessages), c.lastSeq-c.nextSeq+1))
		request := BatchRequest{Sequence: c.nextSeq, Subject: c.filter, MaxMessages: count, MaxBytes: maxBytes}
		hasMore, err := GetBatch(ctx, c.broker, c.stream, request, c.lastSeq, advance)
		c.usesDirectGet = hasMore || err != nil
		return err
	}
	m, err := c.broker.GetFromLeader(ctx, c.stream, map[string]any{"seq": c.nextSeq, "next_by_subj": c.filter})
	if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Sequence > c.lastSeq {
		c.nextSeq = c.lastSeq + 1
		return nil
	}
	if err != nil {
		return err
	}
	return advance(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}, m.Sequence, m.Time)
}

// scanRequestTimeout limits each request of a Scan. JetStream does not respond to requests during a leader election.
const scanRequestTimeout = 3 * time.Second

// Scan calls handle, in order, for up to limit stored messages from firstSeq to lastSeq whose subjects match one of the
// filters. Without filters, all subjects match. Scan misses no message, but may report one that has just been removed.
func Scan(ctx context.Context, b *broker.Broker, streamName string, filters []string, firstSeq, lastSeq uint64, limit int,
	handle func(m *nats.Msg, seq uint64),
) error {
	if firstSeq > lastSeq {
		return nil
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timer := time.AfterFunc(scanRequestTimeout, cancel)
	defer timer.Stop()
	st, err := b.JS.Stream(ctx, streamName)
	if err != nil {
		return err
	}
	c := cursor{b, streamName, subjectFilterForRequest(filters), firstSeq, lastSeq, st.CachedInfo().Config.AllowDirect}
	for err == nil && limit > 0 && !c.isDone() {
		timer.Reset(scanRequestTimeout)
		err = c.read(ctx, limit, MaxPageBytes, func(m *nats.Msg, seq uint64, _ time.Time) error {
			if matchesFilters(filters, m.Subject) {
				limit--
				handle(m, seq)
			}
			return nil
		})
	}
	return err
}

// errScanStopped ends the request of a ScanWhile.
var errScanStopped = errors.New("scan stopped")

// ScanWhile calls handle, in order, for the messages of a queue's subject from firstSeq on, until handle returns false.
// It needs only one request if handle rejects the first message or there is none.
func (c *Client) ScanWhile(ctx context.Context, streamName, subject string, firstSeq uint64, handle func(m *nats.Msg, seq uint64) bool) (err error) {
	cur := cursor{broker: c.cfg.Broker, stream: streamName, filter: subject, nextSeq: firstSeq, lastSeq: math.MaxInt64}
	for isFirst := true; err == nil && !cur.isDone(); isFirst = false {
		requestCtx, cancel := context.WithTimeout(ctx, scanRequestTimeout)
		err = cur.read(requestCtx, MaxPageMessages, MaxPageBytes, func(m *nats.Msg, seq uint64, _ time.Time) error {
			if !handle(m, seq) {
				return errScanStopped
			}
			return nil
		})
		cancel()
		cur.usesDirectGet = cur.usesDirectGet || isFirst
	}
	if errors.Is(err, errScanStopped) {
		return nil
	}
	return err
}

// CountFrom returns the number of a subject's messages from firstSeq on. The stream must allow Direct Get.
func CountFrom(ctx context.Context, b *broker.Broker, streamName, subject string, firstSeq uint64) (count uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, scanRequestTimeout)
	defer cancel()
	request := BatchRequest{Sequence: firstSeq, Subject: subject, MaxMessages: 1, MaxBytes: MaxPageBytes}
	_, err = GetBatch(ctx, b, streamName, request, math.MaxUint64, func(m *nats.Msg, _ uint64, _ time.Time) (err error) {
		count, err = strconv.ParseUint(message.LastHeaderValue(m.Header, "Nats-Num-Pending"), 10, 64)
		count++
		return err
	})
	return count, err
}

// BatchRequest is the body of a batched Direct Get request (NATS ADR-31). The server sends the messages to the reply
// inbox one by one.
type BatchRequest struct {
	Sequence    uint64 `json:"seq"`
	Subject     string `json:"next_by_subj"`
	MaxMessages int    `json:"batch"`
	MaxBytes    int    `json:"max_bytes"`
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
	subject := b.APIPrefix() + "DIRECT.GET." + streamName
	b.AnnounceAPIRequest(subject, request)
	if err := nc.PublishRequest(subject, sub.Subject, request); err != nil {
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
