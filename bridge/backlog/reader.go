package backlog

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// readerPrefix starts the names of the temporary consumers with which headers are read.
	readerPrefix = "sizes_"
	// readerTimeout is how long the reader of a crashed node stays. Until then the stream keeps messages for it.
	readerTimeout = 10 * time.Second
	// maxReadBytes limits one pull of headers.
	maxReadBytes = 1 << 20
	// recordOverheadBytes is what JetStream's file store adds to the subject, headers and body of a message.
	recordOverheadBytes = 34
)

// storedMessage describes a message in the stream.
type storedMessage struct {
	subject string
	seq     uint64
	size    int64
}

// readHeaders calls f with the messages after the sequence seq and up to lastSeq, in order and at most batchSize at a
// time. f must not retain the slice. The bodies are not transferred.
//
// Reading also deletes the messages that no subscription needs, because JetStream checks on each delivery whether the
// message is still needed. Such messages remain when a subscription with a long backlog is deleted.
func (t *Trimmer) readHeaders(seq, lastSeq uint64, batchSize int, f func([]storedMessage) error) error {
	if seq >= lastSeq {
		return nil
	}
	js, name := t.cfg.Broker.JS, readerPrefix+rand.Text()
	defer func() {
		ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
		defer cancel()
		_ = js.DeleteConsumer(ctx, t.cfg.Stream, name) // If this fails, the consumer expires after readerTimeout.
	}()
	ctx, cancel := t.cfg.Client.WithTimeout(stream.APITimeout)
	defer cancel()
	_, err := js.CreateConsumer(ctx, t.cfg.Stream, jetstream.ConsumerConfig{
		Name: name, Description: "natstomp measures the backlogs of durable subscriptions",
		DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: seq + 1,
		AckPolicy: jetstream.AckNonePolicy, HeadersOnly: true, MemoryStorage: true, InactiveThreshold: readerTimeout,
	})
	if err != nil {
		return fmt.Errorf("creating a consumer to measure the backlogs: %w", err)
	}
	for batch := []storedMessage(nil); seq < lastSeq; batch = batch[:0] {
		count, err := t.pull(name, batchSize, maxReadBytes, func(m *nats.Msg, messageSeq uint64) {
			if messageSeq > seq && messageSeq <= lastSeq {
				batch = append(batch, storedMessage{m.Subject, messageSeq, storedSize(m)})
			}
			seq = max(seq, messageSeq)
		})
		if err != nil || count == 0 {
			return err
		}
		if err := f(batch); err != nil {
			return err
		}
	}
	return nil
}

// storedSize returns the bytes that a message takes in the stream, given its delivery without the body.
func storedSize(m *nats.Msg) int64 {
	// JetStream appends this header. A publisher may have set an earlier header with the same name.
	sizeText := message.LastHeaderValue(m.Header, nats.MsgSize)
	bodySize, _ := strconv.ParseInt(sizeText, 10, 64) // The text is a number unless the headers are malformed.
	return int64(m.Size()-len(m.Reply)-len(nats.MsgSize+": \r\n")-len(sizeText)) + bodySize + recordOverheadBytes
}
