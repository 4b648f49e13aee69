package bridge

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file stores the record of the limits with which a node last started. The streams do not show them all, because
// natstomp itself enforces some. A node with a data directory has the record in a file. On shared NATS, the one message
// of a stream takes precedence.

const (
	limitsFile       = "natstomp-limits.json"
	limitsStreamName = "natstomp_limits"
	limitsSubject    = "_natstomp.limits"
	// limitsRequestTimeout limits one attempt to read or write the record. JetStream drops requests during an election.
	limitsRequestTimeout = 2 * time.Second
	// clusterLimitsDelay is how long a cluster node with unchanged limits waits before it adds a missing record.
	clusterLimitsDelay = time.Minute
	// limitsStreamMaxBytes leaves room for the largest message that an external server accepts by default.
	limitsStreamMaxBytes = 1 << 20
)

// LoadLimits returns the record that SaveLimits last stored, or nil if there is none. If shared NATS does not respond,
// it returns the file's record, which may be outdated or nil, together with the error.
func (b *Bridge) LoadLimits(ctx context.Context) (record []byte, err error) {
	if b.cfg.Broker.IsShared() {
		record, err = b.fetchLimits(ctx)
	}
	if dir := b.cfg.Broker.StoreDir(); record == nil && dir != "" {
		record = ReadLimitsFile(dir)
	}
	return record, err
}

// ReadLimitsFile returns the record in a data directory, or nil if it is missing or unreadable.
func ReadLimitsFile(dir string) []byte {
	record, _ := os.ReadFile(filepath.Join(dir, limitsFile))
	return record
}

// SaveLimits stores a record for LoadLimits. isChange is false if the record replaces no other one, and confirms
// nothing. SaveLimits only logs errors, because a full disk must not keep a node from starting. While NATS is
// unavailable, it continues in the background.
func (b *Bridge) SaveLimits(ctx context.Context, record []byte, isChange bool) {
	report := func(err error) {
		if err != nil && b.Streams.Lifetime().Err() == nil {
			b.cfg.Logger.Warn("failed to record the limits; the next start cannot tell exactly which of its limits are new", "err", err)
		}
	}
	if dir := b.cfg.Broker.StoreDir(); dir != "" {
		path := filepath.Join(dir, limitsFile)
		if saved, _ := os.ReadFile(path); !bytes.Equal(saved, record) {
			report(fsync.WriteFile(path, record))
		}
	}
	if !b.cfg.Broker.IsShared() {
		return
	}
	share := func(ctx context.Context) error {
		if !isChange {
			if shared, err := b.fetchLimits(ctx); shared != nil || err != nil {
				return err
			}
		}
		return b.publishLimits(ctx, record)
	}
	// The other nodes of a new cluster would wait for the stream's first election. They have their files meanwhile.
	delay := clusterLimitsDelay
	if isChange || b.cfg.Broker.IsExternal() {
		err := share(ctx)
		if isChange && stream.IsUnavailable(err) { // The next node of a rolling restart must find the record.
			err = b.Streams.Retry(share)
		}
		if !stream.IsUnavailable(err) && !errors.Is(err, stream.ErrTooFewServers) {
			report(err)
			return
		}
		delay = limitsRequestTimeout
	}
	b.Streams.StartGoroutine(func() {
		for b.Streams.Sleep(delay); b.Streams.Lifetime().Err() == nil; b.Streams.Sleep(delay) {
			if err := share(b.Streams.Lifetime()); !stream.IsUnavailable(err) {
				report(err)
				return
			}
		}
	})
}

// fetchLimits returns the record in the stream, or nil.
func (b *Bridge) fetchLimits(ctx context.Context) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, limitsRequestTimeout)
	defer cancel()
	msg, err := b.cfg.Broker.GetFromLeader(ctx, limitsStreamName, map[string]any{"last_by_subj": limitsSubject})
	if errors.Is(err, jetstream.ErrStreamNotFound) || errors.Is(err, jetstream.ErrMsgNotFound) {
		return nil, nil
	}
	return msg.Data, err
}

func (b *Bridge) publishLimits(ctx context.Context, record []byte) error {
	ctx, cancel := context.WithTimeout(ctx, limitsRequestTimeout)
	defer cancel()
	_, err := b.cfg.Broker.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name:        limitsStreamName,
		Description: "natstomp limits of the last start",
		Subjects:    []string{limitsSubject},
		MaxMsgs:     1,
		MaxBytes:    limitsStreamMaxBytes,
		Replicas:    b.cfg.Broker.Replicas(),
		Storage:     b.cfg.Broker.Storage(),
	})
	if err == nil || errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		_, err = b.cfg.Broker.JS.Publish(ctx, limitsSubject, record)
	}
	return err
}
