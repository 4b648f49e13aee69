package stream

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
)

// directGetHeaders are the headers that JetStream appends to a message in the response to a batched Direct Get.
var directGetHeaders = []string{
	"Nats-Stream", "Nats-Subject", "Nats-Sequence", "Nats-Time-Stamp", "Nats-Num-Pending", "Nats-Last-Sequence",
}

// ReadAll is like Scan for all subjects, up to the last sequence in info. It passes each message with the headers that
// are stored, and stops at the first error of handle. handle must not retain the slices.
func (c *Client) ReadAll(ctx context.Context, info *jetstream.StreamInfo, firstSeq uint64,
	handle func(broker.StoredMessage) error,
) (err error) {
	if c.cfg.Broker.CanReadStore() {
		return c.cfg.Broker.ReadStore(ctx, info.Config.Name, firstSeq, info.State.LastSeq, handle)
	}
	const pageMessages = 1024
	var header []byte
	cur := cursor{c.cfg.Broker, info.Config.Name, ">", firstSeq, info.State.LastSeq, info.Config.AllowDirect}
	for err == nil && !cur.isDone() {
		requestCtx, cancel := context.WithTimeout(ctx, scanRequestTimeout)
		previousSeq := uint64(0) // within this page
		err = cur.readPage(requestCtx, pageMessages, MaxPageBytes, func(m *nats.Msg, seq uint64, storedAt time.Time) error {
			if cur.usesDirectGet {
				if message.LastHeaderValue(m.Header, "Nats-Last-Sequence") != strconv.FormatUint(previousSeq, 10) {
					return errors.New("a message was lost between the NATS servers")
				}
				previousSeq = seq
				removeLastValues(m.Header, directGetHeaders)
			}
			header = appendHeader(header[:0], m.Header)
			return handle(broker.StoredMessage{
				Subject: m.Subject, Sequence: seq, StoredAt: storedAt.UnixNano(), Header: header, Body: m.Data,
			})
		})
		cancel()
	}
	return err
}

func removeLastValues(header nats.Header, names []string) {
	for _, name := range names {
		if values := header[name]; len(values) > 1 {
			header[name] = values[:len(values)-1]
		} else {
			delete(header, name)
		}
	}
}

// appendHeader appends headers in the form in which NATS stores them.
func appendHeader(data []byte, header nats.Header) []byte {
	if len(header) == 0 {
		return data
	}
	data = append(data, "NATS/1.0\r\n"...)
	for name, values := range header {
		for _, value := range values {
			data = append(data, name+": "+value+"\r\n"...)
		}
	}
	return append(data, "\r\n"...)
}
