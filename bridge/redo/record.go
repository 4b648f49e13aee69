package redo

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// recordRoot begins the subjects of the records: an id and the number of a part of it follow.
const recordRoot = "_natstomp.redo."

// headRoom is what the headers of a part of a record may take of NATS's max_payload.
const headRoom = 1 << 10

// record is work that is decided.
type record struct {
	id string
	at time.Time // when it was asked for
	Work
}

// storedRecord is how a record is kept.
type storedRecord struct {
	At    time.Time
	Sends []storedSend
	Acks  []stream.Delivery
}

type storedSend struct {
	To      router.Route
	Header  nats.Header
	Body    []byte
	Options bridge.SendOptions
}

// decide writes the record. With its PubAck the work is decided.
func (r *Redo) decide(rec *record) error {
	msgs, size, err := r.encode(rec)
	if err != nil {
		return err
	}
	if !r.records.IsKnown() {
		if err := r.cfg.Bridge.Streams.Retry(r.records.Ensure); err != nil {
			return err
		}
	}
	done := make(chan error, 1)
	if len(rec.IDs) == 0 {
		r.records.Window.Enter(len(msgs), size)
		r.records.Publish(time.Now(), size, func(err error) { done <- err }, msgs...)
		return <-done
	}
	r.records.Window.Enter(len(msgs)+len(rec.IDs), size)
	r.records.PublishOnce(rec.IDs, rec.Remember, size, func(err error) { done <- err }, msgs...)
	err = <-done
	if errors.Is(err, stream.ErrDuplicate) && r.isStored(rec) {
		return nil // This is it: only the PubAck of an earlier try was lost.
	}
	return err
}

// WasDone says whether work of an ID was done before.
func (r *Redo) WasDone(id string) (bool, error) {
	return r.has(r.records.Marker(id))
}

func (r *Redo) isStored(rec *record) bool {
	has, err := r.has(recordRoot + rec.id + ".0")
	return has && err == nil
}

func (r *Redo) has(subject string) (has bool, err error) {
	err = r.cfg.Bridge.Streams.Retry(func(ctx context.Context) error {
		s, err := r.cfg.Broker.JS.Stream(ctx, streamName)
		if err == nil {
			_, err = s.GetLastMsgForSubject(ctx, subject)
		}
		if has = err == nil; has {
			return r.cfg.Broker.AwaitDurable(ctx, streamName) // A RECEIPT may rest on it.
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
			err = nil
		}
		return err
	})
	return has, err
}

// encode returns the messages that a record is kept as, and their octets.
func (r *Redo) encode(rec *record) (msgs []*nats.Msg, size int, err error) {
	kept := storedRecord{At: rec.at, Acks: rec.Acks}
	for i := range rec.Sends {
		s := &rec.Sends[i]
		kept.Sends = append(kept.Sends, storedSend{To: s.Route, Header: s.Carried(), Body: s.Body, Options: s.Options})
	}
	var b bytes.Buffer
	if err := gob.NewEncoder(&b).Encode(kept); err != nil {
		return nil, 0, fmt.Errorf("writing a transaction: %w", err)
	}
	size, most := b.Len(), int(r.cfg.Broker.Data.MaxPayload())-headRoom
	for b.Len() > 0 {
		msgs = append(msgs, &nats.Msg{Subject: recordRoot + rec.id + "." + strconv.Itoa(len(msgs)), Data: b.Next(most)})
	}
	return msgs, size, nil
}

// load returns the record of an id, which is kept in so many parts.
func (r *Redo) load(ctx context.Context, from jetstream.Stream, id string, parts int) (*record, error) {
	var b bytes.Buffer
	for i := range parts {
		m, err := from.GetLastMsgForSubject(ctx, recordRoot+id+"."+strconv.Itoa(i))
		if err != nil {
			return nil, err
		}
		b.Write(m.Data)
	}
	var kept storedRecord
	if err := gob.NewDecoder(&b).Decode(&kept); err != nil {
		return nil, fmt.Errorf("reading the transaction %s: %w", id, err)
	}
	rec := &record{id: id, at: kept.At, Work: Work{Acks: kept.Acks}}
	for _, s := range kept.Sends {
		rec.Sends = append(rec.Sends, bridge.Send{Route: s.To, Stored: s.Header, Body: s.Body, Options: s.Options})
	}
	return rec, nil
}

// recordOf is the id of the record that has a part on a subject.
func recordOf(subject string) string {
	id, _, _ := strings.Cut(strings.TrimPrefix(subject, recordRoot), ".")
	return id
}
