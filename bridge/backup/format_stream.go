package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/stream"
)

// This file finds the state of the data on shared NATS, and records it in the metadata of a stream; see migrator.go.

const (
	formatStreamName = "natstomp_format"
	formatSubject    = "_natstomp.format"
	// formatLookupTimeout limits one request for the state. JetStream drops requests during an election.
	formatLookupTimeout = 2 * time.Second
	// scanInterval is the time between two scans of all streams if the current format cannot be recorded.
	scanInterval = time.Minute
)

// detection is the state that the data itself shows.
type detection struct {
	dataformat.State
	hasData bool
	// offline names the streams that were left out.
	offline []string
}

// findState returns the recorded state. If there is none, it derives the state from the data, and records it unless
// offline streams or nodes of an older version could still change the result.
func (m *Migrator) findState(ctx context.Context) (dataformat.State, error) {
	state, err := m.readState(ctx)
	// While the record is unavailable, other streams may be available. Run reads the record again.
	switch isUnavailable := stream.IsUnavailable(err); {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		d, err := m.detectState(ctx)
		if err == nil && len(d.offline) == 0 && (d.State != currentFormat || !d.hasData) {
			_ = m.createState(d.State) // Run tries again.
		}
		return d.State, err
	case isUnavailable && m.directory == currentFormat:
		return currentFormat, nil
	case isUnavailable && m.node.cfg.Broker.IsExternal():
		if d, err := m.detectState(ctx); err == nil && d.State == currentFormat {
			return currentFormat, nil
		}
	}
	return state, err
}

func (m *Migrator) readState(ctx context.Context) (dataformat.State, error) {
	ctx, cancel := context.WithTimeout(ctx, formatLookupTimeout)
	defer cancel()
	info, err := m.node.streams.StreamInfo(ctx, formatStreamName)
	if err != nil {
		return dataformat.State{}, fmt.Errorf("reading the format of the stored data: %w", err)
	}
	state, err := dataformat.ParseState(info.Config.Metadata[dataformat.MetadataKey])
	if err != nil {
		return state, fmt.Errorf("the metadata %s of the NATS stream %s %w", dataformat.MetadataKey, formatStreamName, err)
	}
	m.isRecorded = true
	return state, nil
}

func (m *Migrator) detectState(ctx context.Context) (d detection, err error) {
	n := m.node
	isUnknown := m.directory.Format == dataformat.Unknown
	if !isUnknown && m.directory != currentFormat {
		return detection{State: m.directory, hasData: true}, nil
	}
	// A directory of the current format is right unless its node has never been ready, so a brief look is enough.
	streams, offline, err := n.describeStreams(ctx, isUnknown)
	if err != nil {
		return d, fmt.Errorf("finding the format of the stored data: %w", err)
	}
	d = detection{hasData: len(streams) > 0, offline: offline}
	if d.Format, err = dataformat.Detect(n.cfg.Router, streams); err != nil && isUnknown {
		err = fmt.Errorf("%w; give the number in place of N: nats stream add %s --subjects %s --max-bytes 1024 --metadata %s=N --defaults",
			err, formatStreamName, formatSubject, dataformat.MetadataKey)
		return d, cmp.Or(checkNoneOffline(offline), err) // The offline streams may have the answer.
	}
	return d, nil
}

// recordState records the state of data that has none. While an older version may run, the latest format is not final.
func (m *Migrator) recordState(ctx context.Context) error {
	m.isRecorded = false
	state := m.node.cfg.Broker.DataFormat()
	if state.IsMigrating {
		return m.createState(state)
	}
	if state == currentFormat {
		if time.Now().Before(m.nextScanAt) {
			return nil
		}
		if _, err := m.askNodes(ctx); err != nil {
			return err
		}
	}
	d, err := m.detectState(ctx)
	if err = cmp.Or(err, checkNoneOffline(d.offline)); err == nil {
		err = m.createState(dataformat.State{Format: min(state.Format, d.Format)})
	}
	if len(d.offline) > 0 || !stream.IsUnavailable(err) {
		m.nextScanAt = time.Now().Add(scanInterval)
	}
	return err
}

// createState records the state unless another node has recorded one.
func (m *Migrator) createState(state dataformat.State) error {
	ctx, cancel := m.node.streams.WithTimeout(formatLookupTimeout)
	defer cancel()
	_, err := m.node.cfg.Broker.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name: formatStreamName, Description: "natstomp format of the stored data", Subjects: []string{formatSubject},
		MaxBytes: 1 << 10, Replicas: m.node.cfg.Broker.Replicas(), Metadata: map[string]string{dataformat.MetadataKey: state.String()},
	})
	if errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
		return nil
	}
	return err
}

// changeState changes the recorded state.
func (r rewriter) changeState(state dataformat.State) error {
	s, err := r.streams.FindStream(formatStreamName)
	if err != nil {
		return err
	}
	cfg := s.CachedInfo().Config
	cfg.Metadata[dataformat.MetadataKey] = state.String()
	return r.replaceConfig(cfg)
}
