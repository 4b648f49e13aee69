package stream

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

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
	request := BatchRequest{Sequence: firstSeq, Subject: subjectFilterForRequest(filters), MaxBytes: MaxPageBytes}
	visit := func(m *nats.Msg, seq uint64, _ time.Time) error {
		request.Sequence = seq + 1
		if matchesFilters(filters, m.Subject) {
			limit--
			handle(m, seq)
		}
		return nil
	}
	// A replica may respond to Direct Get and lack the newest messages, so the stream's leader is asked for the rest.
	usesDirectGet := st.CachedInfo().Config.AllowDirect
	st.CachedInfo().Config.AllowDirect = false
	for err == nil && limit > 0 && request.Sequence <= lastSeq {
		timer.Reset(scanRequestTimeout)
		if usesDirectGet {
			request.MaxMessages = int(min(uint64(limit), MaxPageMessages, lastSeq-request.Sequence+1))
			usesDirectGet, err = GetBatch(ctx, b, streamName, request, lastSeq, visit)
			continue
		}
		var m *jetstream.RawStreamMsg
		m, err = st.GetMsg(ctx, request.Sequence, jetstream.WithGetMsgSubject(request.Subject))
		if errors.Is(err, jetstream.ErrMsgNotFound) || err == nil && m.Sequence > lastSeq {
			return nil
		}
		if err == nil {
			err = visit(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}, m.Sequence, m.Time)
		}
	}
	return err
}
