package durable

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/browse"
	"github.com/natstomp/natstomp/bridge/stream"
)

// A node stores an empty message, called a record, when a client attaches to a subscription, while it stays attached,
// and when it leaves. The stream keeps the latest record of each subscription, and the time of that record is when a
// client was last attached. Keeping this time in the consumer's metadata would instead make every update a change of
// the cluster's configuration.
const (
	// RecordStream is the name of the stream of records. It is created when a client first attaches.
	RecordStream = "natstomp_attached"
	// recordSubjectPrefix is followed by the stream and the consumer of a subscription.
	recordSubjectPrefix = "_natstomp.attached."
	allRecordsSubject   = recordSubjectPrefix + ">"
	// maxRecordStreamBytes is enough for more than 100,000 subscriptions.
	maxRecordStreamBytes = 16 << 20
	// recordDelay is the pause after writing records. It limits the writes that a reconnecting client causes.
	recordDelay = time.Second
	// recordBatchSize is the number of records that are sent before waiting for JetStream.
	recordBatchSize = 256
	// stopTimeout limits how long Stop waits for JetStream.
	stopTimeout = time.Second
)

// attachments tracks the clients of this node.
type attachments struct {
	changed chan struct{} // capacity 1; signals new entries in unrecorded

	mu          sync.Mutex
	counts      map[Key]int    // guarded by mu; the number of attached clients
	unrecorded  map[Key]uint64 // guarded by mu; the subscriptions that need a record, with changeCount at that time
	changeCount uint64         // guarded by mu
}

// update adds delta to the number of a subscription's clients, and schedules a record.
func (a *attachments) update(key Key, delta int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.counts[key] += delta; a.counts[key] == 0 {
		delete(a.counts, key)
	}
	a.changeCount++
	a.unrecorded[key] = a.changeCount
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

// record is the position and time of a subscription's latest record.
type record struct {
	seq      uint64
	storedAt time.Time
}

func (k Key) recordSubject() string { return recordSubjectPrefix + k.Stream + "." + k.Consumer }

// applyRecord sets LastAttachedAt, unless r is zero or is left over from an earlier subscription of the same name.
func (s *Subscription) applyRecord(r record) {
	if r.storedAt.After(s.LastAttachedAt) {
		s.LastAttachedAt = r.storedAt
	}
}

// Attach notes that a client of this node is attached to a subscription, until the caller calls detach. Neither call
// blocks, and further calls of detach do nothing.
func (m *Manager) Attach(key Key) (detach func()) {
	m.attachments.update(key, 1)
	return sync.OnceFunc(func() { m.attachments.update(key, -1) })
}

// AttachedKeys returns the subscriptions that clients of this node are attached to.
func (m *Manager) AttachedKeys() []Key {
	m.attachments.mu.Lock()
	defer m.attachments.mu.Unlock()
	return slices.Collect(maps.Keys(m.attachments.counts))
}

// Start starts the goroutines that write records and remove those of deleted subscriptions.
func (m *Manager) Start() {
	m.cfg.Streams.StartGoroutine(m.recordLoop)
	m.cfg.Streams.StartGoroutine(func() {
		for range stream.Ticks(m.cfg.Streams.Lifetime(), m.cfg.RefreshInterval) {
			if err := m.removeOrphanedRecords(); err != nil {
				m.cfg.Logger.Debug("failed to remove the records of deleted durable subscriptions", "err", err)
			}
		}
	})
}

// Stop writes the remaining records. Call it after all clients have left, and before Config.Streams stops.
func (m *Manager) Stop() {
	if err := m.writeRecords(stopTimeout); err != nil {
		m.cfg.Logger.Debug("failed to record when durable subscriptions were last attached", "err", err)
	}
}

func (m *Manager) recordLoop() {
	refresh := time.NewTicker(m.cfg.RefreshInterval)
	defer refresh.Stop()
	var failingSince time.Time
	for hasWarned := false; ; m.cfg.Streams.Sleep(min(recordDelay, m.cfg.RefreshInterval)) {
		select {
		case <-m.attachments.changed:
		case <-refresh.C:
			for _, key := range m.AttachedKeys() {
				m.attachments.update(key, 0)
			}
		case <-m.cfg.Streams.Lifetime().Done():
			return
		}
		err := m.writeRecords(stream.APITimeout)
		switch {
		case err == nil:
			failingSince, hasWarned = time.Time{}, false
			continue
		case failingSince.IsZero():
			failingSince = time.Now()
		case !hasWarned && time.Since(failingSince) > m.cfg.RefreshInterval:
			hasWarned = true
			m.cfg.Logger.Warn("failed to record when durable subscriptions were last attached; retrying", "stream", RecordStream, "err", err)
		}
		m.attachments.scheduleRetry(hasWarned)
	}
}

// scheduleRetry wakes recordLoop after a failed write. If forgetDetached is set, it gives up on the subscriptions
// without clients, which would otherwise pile up during a lasting failure.
func (a *attachments) scheduleRetry(forgetDetached bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if forgetDetached {
		maps.DeleteFunc(a.unrecorded, func(key Key, _ uint64) bool { return a.counts[key] == 0 })
	}
	select {
	case a.changed <- struct{}{}:
	default:
	}
}

// writeRecords stores a record for each subscription that needs one.
func (m *Manager) writeRecords(timeout time.Duration) error {
	a := &m.attachments
	a.mu.Lock()
	unrecorded := maps.Clone(a.unrecorded)
	a.mu.Unlock()
	if len(unrecorded) == 0 {
		return nil
	}
	ctx, cancel := m.cfg.Streams.WithTimeout(timeout)
	defer cancel()
	if err := m.ensureRecordStream(ctx); err != nil {
		return err
	}
	for batch := range slices.Chunk(slices.Collect(maps.Keys(unrecorded)), recordBatchSize) {
		if err := m.publishRecords(ctx, batch); err != nil {
			return err
		}
		a.mu.Lock()
		for _, key := range batch {
			if a.unrecorded[key] == unrecorded[key] {
				delete(a.unrecorded, key)
			}
		}
		a.mu.Unlock()
	}
	return nil
}

// publishRecords sends records and waits for the PubAck of the last one. JetStream stores them in order.
func (m *Manager) publishRecords(ctx context.Context, keys []Key) error {
	for _, key := range keys[1:] {
		if err := m.cfg.Broker.ControlConn.Publish(key.recordSubject(), nil); err != nil {
			return err
		}
	}
	_, err := m.cfg.Broker.JS.Publish(ctx, keys[0].recordSubject(), nil)
	return err
}

func (m *Manager) ensureRecordStream(ctx context.Context) error {
	_, err := m.cfg.Streams.StreamInfo(ctx, RecordStream)
	if !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	_, err = m.cfg.Broker.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name: RecordStream, Description: "natstomp records when durable subscriptions were last attached",
		Subjects: []string{allRecordsSubject}, MaxMsgsPerSubject: 1, MaxBytes: maxRecordStreamBytes, AllowDirect: true,
		Replicas: m.cfg.Broker.Replicas(), Storage: m.cfg.Broker.Storage(),
	})
	return err
}

// readRecords returns the records whose subjects match filter. A replica may respond, so the newest may be missing.
func (m *Manager) readRecords(ctx context.Context, filter string) (map[Key]record, error) {
	info, err := m.cfg.Streams.StreamInfo(ctx, RecordStream)
	if isNotFound(err) {
		return map[Key]record{}, nil
	}
	records := map[Key]record{}
	request := browse.BatchRequest{Sequence: 1, Subject: filter, MaxMessages: stream.MaxPageMessages, MaxBytes: stream.MaxPageBytes}
	for hasMore := err == nil && info.State.Msgs > 0; hasMore && err == nil; {
		// A new record replaces the previous one, so reading must continue beyond the stream's current end.
		hasMore, err = browse.GetBatch(ctx, m.cfg.Broker, RecordStream, request, math.MaxUint64, func(msg *nats.Msg, seq uint64, storedAt time.Time) error {
			streamName, consumer, _ := strings.Cut(strings.TrimPrefix(msg.Subject, recordSubjectPrefix), ".")
			records[Key{streamName, consumer}], request.Sequence = record{seq, storedAt}, seq+1
			return nil
		})
	}
	if err != nil {
		return nil, fmt.Errorf("reading stream %s: %w", RecordStream, err)
	}
	return records, nil
}

// removeOrphanedRecords deletes the records of subscriptions that no longer exist.
func (m *Manager) removeOrphanedRecords() error {
	ctx, cancel := m.cfg.Streams.WithTimeout(time.Minute)
	defer cancel()
	records, err := m.readRecords(ctx, allRecordsSubject)
	if err != nil {
		return err
	}
	isStreamListed, exists := map[string]bool{}, map[Key]bool{}
	for key, r := range records {
		if !isStreamListed[key.Stream] {
			isStreamListed[key.Stream] = true
			names, err := m.consumerNames(ctx, key.Stream)
			if err != nil {
				return err
			}
			for _, name := range names {
				exists[Key{key.Stream, name}] = true
			}
		}
		if exists[key] {
			continue
		}
		// The list lacks a name if it changed between two pages, so ask for the consumer itself.
		if _, err := m.cfg.Broker.JS.Consumer(ctx, key.Stream, key.Consumer); isNotFound(err) {
			// This fails if another node was faster. After any other failure, the next call tries again.
			_ = m.cfg.Broker.CallAPI(ctx, "STREAM.MSG.DELETE."+RecordStream, map[string]any{"seq": r.seq, "no_erase": true}, &broker.APIResponse{})
		}
	}
	return ctx.Err()
}
