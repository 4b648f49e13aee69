package broker

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"
)

// nats-server 2.15.3 has a fast path for a purge of all subjects up to a sequence. If that empties the stream's last
// block, the next such purge deletes later messages too (see TestPurgeDeletesLaterMessages in test/natsserver). A purge
// with any other filter is safe, but reads the whole stream. An external server can have that version.

// minFastPurgeRestBytes is how much a purge must leave to take the fast path. It is several times the size of a block.
const minFastPurgeRestBytes = 32 << 20

// PurgeSubject removes the messages that match subject from a stream, and returns their number.
func (b *Broker) PurgeSubject(ctx context.Context, stream, subject string) (uint64, error) {
	return b.PurgeSubjectBefore(ctx, stream, subject, 0)
}

// PurgeSubjectBefore is like PurgeSubject, but keeps the messages from sequence number seq on. A seq of 0 keeps none.
func (b *Broker) PurgeSubjectBefore(ctx context.Context, stream, subject string, seq uint64) (uint64, error) {
	if subject != ">" || seq == 0 {
		return b.purge(ctx, stream, subject, seq)
	}
	firstKeptSeq, restBytes, err := b.measureRest(ctx, stream, seq)
	if err != nil {
		return 0, err
	}
	if restBytes >= minFastPurgeRestBytes { // The size is an estimate, so end at a message that keeps its block filled.
		return b.purge(ctx, stream, ">", firstKeptSeq)
	}
	shortCount, shortErr := b.purge(ctx, stream, "*", seq)
	longCount, longErr := b.purge(ctx, stream, "*.>", seq)
	return shortCount + longCount, errors.Join(shortErr, longErr)
}

// measureRest returns the first of a stream's messages from seq on, and estimates their total size.
func (b *Broker) measureRest(ctx context.Context, stream string, seq uint64) (firstSeq, byteCount uint64, _ error) {
	first, err := b.GetFromLeader(ctx, stream, map[string]any{"seq": seq, "next_by_subj": ">"})
	if errors.Is(err, jetstream.ErrMsgNotFound) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	s, err := b.JS.Stream(ctx, stream)
	if err != nil {
		return 0, 0, err
	}
	state := s.CachedInfo().State
	count := min(state.Msgs, max(state.LastSeq, first.Sequence)-first.Sequence+1)
	return first.Sequence, count * (state.Bytes / max(state.Msgs, 1)), nil
}

func (b *Broker) purge(ctx context.Context, stream, filter string, seq uint64) (uint64, error) {
	var response struct {
		APIResponse
		PurgedCount uint64 `json:"purged"`
	}
	err := b.CallAPI(ctx, "STREAM.PURGE."+stream, map[string]any{"filter": filter, "seq": seq}, &response)
	return response.PurgedCount, err
}
