package broker

import (
	"context"
	"errors"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// StoredMessage is a message as a stream holds it.
type StoredMessage struct {
	Subject  string
	Sequence uint64
	// StoredAt is in Unix nanoseconds.
	StoredAt int64
	// Header holds the encoded headers, and is empty if there are none.
	Header, Body []byte
}

// CanReadStore reports whether ReadStore is available. It is on a single node.
func (b *Broker) CanReadStore() bool { return !b.IsShared() && b.hasVerifiedServer() }

// ReadStore calls handle, in order, for the messages of a stream from firstSeq to lastSeq, and stops at its first
// error. handle must not retain the slices. Unlike the JetStream API, ReadStore is faster than clients can publish.
func (b *Broker) ReadStore(ctx context.Context, stream string, firstSeq, lastSeq uint64, handle func(StoredMessage) error) error {
	store := natsfields.StreamStore(b.srv, stream)
	if store == nil {
		return jetstream.ErrStreamNotFound
	}
	m := new(server.StoreMsg)
	for next := firstSeq; next <= lastSeq && ctx.Err() == nil; {
		loaded, sequence, err := store.LoadNextMsg(">", true, next, m)
		if errors.Is(err, server.ErrStoreEOF) || err == nil && sequence > lastSeq {
			break
		}
		if err != nil {
			return err
		}
		subject, header, body, storedAt := natsfields.ReadMessage(loaded)
		if err := handle(StoredMessage{subject, sequence, storedAt, header, body}); err != nil {
			return err
		}
		next = sequence + 1
	}
	return ctx.Err()
}
