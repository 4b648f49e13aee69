package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file stores and reads the copy of a stream that is being rewritten; see rewrite.go.

const (
	// The name and the subject of a copy end with a random ID. A name must not be used twice, because a new stream can
	// inherit the messages of a deleted one (TestRecreatedStreamInheritsMessages in test/natsserver).
	copyStreamPrefix  = "natstomp_migration_"
	copySubjectPrefix = "_natstomp.migration."
	// copyEndHeader marks the last message of a copy, whose body is a streamCopy. The others are chunks of a snapshot.
	copyEndHeader = "Natstomp-End"
	// copyOverheadBytes and copyBytesPerConsumer are the room in a copy for what is not a message.
	copyOverheadBytes, copyBytesPerConsumer = 1 << 20, 16 << 10
)

// streamCopy describes a complete copy.
type streamCopy struct {
	OldName string                 `json:"old_name"`
	Config  jetstream.StreamConfig `json:"config"`
	// State counts only the consumers that do not expire.
	State server.StreamState `json:"state"`

	copyName   string
	chunkCount uint64
}

// copyLimit returns a size that the copy of a stream does not reach.
func copyLimit(s *dataformat.Stream) int64 {
	return 2*int64(s.Bytes) + copyOverheadBytes + int64(len(s.Consumers))*copyBytesPerConsumer
}

// createCopy creates an empty copy, and returns its subject. A maxBytes of 0 means no limit.
func (r rewriter) createCopy(maxBytes int64) (subject string, err error) {
	id := rand.Text()
	subject = copySubjectPrefix + id
	return subject, r.streams.Retry(func(ctx context.Context) error {
		_, err := r.cfg.Broker.JS.CreateStream(ctx, jetstream.StreamConfig{
			Name: copyStreamPrefix + id, Description: "natstomp copy of a stream that is being migrated; do not delete",
			Subjects: []string{subject}, Replicas: r.cfg.Broker.Replicas(), Discard: jetstream.DiscardNew, MaxBytes: maxBytes,
		})
		return err
	})
}

// saveCopy stores the migrated snapshot of a sealed stream in a new stream.
func (r rewriter) saveCopy(ctx context.Context, s *dataformat.Stream, m *dataformat.StreamMigration) error {
	old := &s.Config
	var maxBytes int64
	if old.MaxBytes > 0 && r.cfg.Broker.IsExternal() { // The account may require a limit.
		maxBytes = copyLimit(s)
	}
	subject, err := r.createCopy(maxBytes)
	if err != nil {
		return err
	}
	publish := func(m *nats.Msg) error {
		ctx, cancel := context.WithTimeout(ctx, chunkTimeout)
		defer cancel()
		err := r.cfg.Broker.ReserveDiskSpace(len(m.Data))
		if err == nil {
			_, err = r.cfg.Broker.JS.PublishMsg(ctx, m)
		}
		return err
	}
	w := r.newChunkWriter(func(chunk []byte) error { return publish(&nats.Msg{Subject: subject, Data: chunk}) })
	state, err := r.writeMigrated(ctx, w, old, m)
	if err != nil {
		return err
	}
	if err := errors.Join(w.Flush(), r.cfg.Broker.Sync()); err != nil {
		return err
	}
	source, err := r.streams.FindStream(old.Name)
	if err != nil {
		return err
	}
	if source.CachedInfo().State.LastSeq != state.LastSeq {
		return errors.New("the stream has received a message meanwhile")
	}
	end, err := json.Marshal(streamCopy{OldName: old.Name, Config: r.rewrittenConfig(m.Config, state), State: state})
	if err = errors.Join(err, r.checkExclusive()); err != nil {
		return err
	}
	return publish(&nats.Msg{Subject: subject, Header: nats.Header{copyEndHeader: {"1"}}, Data: end})
}

// writeMigrated writes the migrated snapshot of a stream to w, and returns the value of streamCopy.State.
func (r rewriter) writeMigrated(ctx context.Context, w io.Writer, old *jetstream.StreamConfig, m *dataformat.StreamMigration) (state server.StreamState, err error) {
	var consumers []server.SnapshotConsumerState
	isReplicated := old.Replicas > 1 // Only the snapshot of a single server records each unacked message.
	if isReplicated {
		if consumers, err = r.readConsumers(ctx, old.Name, isDurableConsumer, func(string) bool { return true }); err != nil {
			return state, err
		}
	}
	_, err = r.readSnapshot(ctx, old.Name, !isReplicated, func(snapshot io.Reader) error {
		in, err := newSnapshotReader(snapshot, m)
		if err != nil {
			return err
		}
		consumers = slices.DeleteFunc(consumers, func(c server.SnapshotConsumerState) bool { return !in.adaptConsumer(c) })
		consumers = slices.AppendSeq(consumers, in.durableConsumers())
		in.state.Consumers = len(consumers)
		out := newSnapshotWriter(w, in.state)
		state = server.StreamState{FirstSeq: in.state.FirstSeq, LastSeq: in.state.LastSeq}
		for _, c := range consumers {
			if old.Retention == jetstream.WorkQueuePolicy { // A queue holds only unacked messages.
				c.ConsumerState = &server.ConsumerState{}
			}
			if c.InactiveThreshold == 0 {
				state.Consumers++
			}
			out.writeJSON(consumerEntryPrefix+c.Durable, c)
		}
		maxPayload := int(r.cfg.Broker.ControlConn.MaxPayload())
		for header, data := range in.messages() {
			if len(data) > maxPayload { // JetStream would refuse to restore it.
				return fmt.Errorf("a message has %d bytes, but NATS accepts only %d; %s", len(data), maxPayload, payloadAdvice)
			}
			state.Msgs++
			state.Bytes += uint64(storedSize(header))
			out.write(header, data)
			if out.err != nil {
				return out.err
			}
		}
		_, err = io.Copy(io.Discard, snapshot) // JetStream reports its result after the last chunk.
		return errors.Join(in.err, err, out.finish())
	})
	return state, err
}

// rewrittenConfig returns the configuration that a stream has after its rewrite.
func (r rewriter) rewrittenConfig(cfg jetstream.StreamConfig, state server.StreamState) jetstream.StreamConfig {
	metadata := make(map[string]string)
	maps.Copy(metadata, cfg.Metadata)
	maps.DeleteFunc(metadata, isServerMetadata)
	metadata[dataformat.MetadataKey] = currentFormat.String()
	if r.cfg.Broker.IsShared() { // A single node has saved which messages it has delivered.
		metadata[stream.RestoredMetadataKey] = strconv.FormatUint(state.LastSeq, 10)
	}
	cfg.Metadata = metadata
	if cfg.MaxMsgSize == sealedMessageSize {
		cfg.MaxMsgSize = -1
	}
	if cfg.MaxBytes > 0 { // Subjects may have become longer. JetStream would make room by dropping messages.
		cfg.MaxBytes = max(cfg.MaxBytes, int64(state.Bytes))
	}
	return cfg
}

// findCopies returns the names of all copies, and describes the complete ones.
func (r rewriter) findCopies() (names []string, copies []*streamCopy, err error) {
	if names, err = r.listStreams(); err != nil {
		return nil, nil, fmt.Errorf("listing the streams: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, copyStreamPrefix) })
	for _, name := range names {
		end, err := r.getMessage(name, map[string]any{"last_by_subj": copySubjectPrefix + "*"})
		switch {
		case errors.Is(err, jetstream.ErrStreamNotFound):
			err = r.checkIsGone(name)
		case errors.Is(err, jetstream.ErrMsgNotFound):
			err = r.checkIsEmpty(name)
		case err == nil && end.Header.Get(copyEndHeader) != "":
			c := &streamCopy{copyName: name, chunkCount: end.Sequence - 1}
			copies = append(copies, c)
			err = json.Unmarshal(end.Data, c)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("reading stream %s: %w", name, err)
		}
	}
	return names, copies, nil
}

// checkIsEmpty returns an error if a stream has messages. JetStream reports a failed read like a missing message.
func (r rewriter) checkIsEmpty(name string) error {
	s, err := r.streams.FindStream(name)
	if err == nil && s.CachedInfo().State.Msgs > 0 {
		return errors.New("its last message cannot be read")
	}
	return err
}

// readCopy writes the snapshot in a copy to w.
func (r rewriter) readCopy(w io.Writer, c *streamCopy) error {
	for sequence := uint64(1); sequence <= c.chunkCount; sequence++ {
		chunk, err := r.getMessage(c.copyName, map[string]any{"seq": sequence})
		if err = errors.Join(err, r.cfg.Broker.ReserveDiskSpace(int(c.State.Bytes/c.chunkCount))); err != nil {
			return err
		}
		if _, err := w.Write(chunk.Data); err != nil {
			return err
		}
	}
	return nil
}

func (r rewriter) getMessage(streamName string, request map[string]any) (m jetstream.RawStreamMsg, err error) {
	err = r.streams.Retry(func(ctx context.Context) error {
		m, err = r.cfg.Broker.GetFromLeader(ctx, streamName, request)
		return err
	})
	return m, err
}
