package storedtopic

import (
	"context"
	"fmt"
	"maps"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// subjectsRevisionMetadataKey is the stream metadata key that counts the changes of the stream's subjects.
	subjectsRevisionMetadataKey = "natstomp_subjects_revision"
	// maxOutdatedLeaderDuration is how long a revision must have been absent before an older one is accepted. The cause
	// is then not a leader that lags, but an operator who has applied an old configuration.
	maxOutdatedLeaderDuration = 2 * time.Minute
)

// revisionTracker detects an outdated configuration of a stream. JetStream replicates configurations separately from
// messages, so a server that has missed a change can still become the stream's leader, and then reports the old
// subjects. It is safe for concurrent use.
type revisionTracker struct {
	mu            sync.Mutex
	streamCreated time.Time // guarded by mu
	newest        int       // guarded by mu
	lastSeenAt    time.Time // guarded by mu; when the newest revision was last reported
}

// check returns an error that wraps stream.ErrTimeout, and can be retried, if info is older than an earlier one.
func (r *revisionTracker) check(info *jetstream.StreamInfo) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	revision := subjectsRevision(info)
	if revision < r.newest && info.Created.Equal(r.streamCreated) && time.Since(r.lastSeenAt) < maxOutdatedLeaderDuration {
		return fmt.Errorf("%w: the leader of stream %s has an outdated configuration", stream.ErrTimeout, info.Config.Name)
	}
	r.streamCreated, r.newest, r.lastSeenAt = info.Created, revision, time.Now()
	return nil
}

func subjectsRevision(info *jetstream.StreamInfo) int {
	revision, _ := strconv.Atoi(info.Config.Metadata[subjectsRevisionMetadataKey]) // A new stream has none.
	return revision
}

// currentInfo requests the stream's configuration and state. It fails if the response is outdated, and does not retry.
func (s *topicStream) currentInfo(ctx context.Context) (*jetstream.StreamInfo, error) {
	info, err := s.cfg.Streams.StreamInfo(ctx, s.name)
	if err != nil {
		return nil, err
	}
	s.lastInfo.Store(info)
	return info, s.checkRevision(info)
}

func (s *topicStream) checkRevision(info *jetstream.StreamInfo) error {
	if !s.cfg.Broker.IsShared() {
		return nil
	}
	return s.revisions.check(info)
}

// update is like cluster.Locker.UpdateStream, but fails if the stream's leader reports an outdated configuration.
func (s *topicStream) update(ctx context.Context, change cluster.StreamChange) (*jetstream.StreamInfo, error) {
	select {
	case s.updateSemaphore <- struct{}{}:
		defer func() { <-s.updateSemaphore }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	updated, err := s.cfg.Locker.UpdateStream(ctx, s.name, func(current *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
		if err := s.checkRevision(current); err != nil {
			return err
		}
		return change(current, cfg)
	})
	if err == nil {
		s.lastInfo.Store(updated)
		_ = s.checkRevision(updated) // This only records the new revision.
	}
	return updated, err
}

// configChange modifies the configuration of a stream. If it returns an error, the stream is not updated.
type configChange func(context.Context, *jetstream.StreamConfig) error

func (s *topicStream) reconfigure(ctx context.Context, change configChange) error {
	_, err := s.update(ctx, func(_ *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error { return change(ctx, cfg) })
	return err
}

// reconfigureIfChanged is like reconfigure, but saves the lock if change would have no effect on info.
func (s *topicStream) reconfigureIfChanged(ctx context.Context, info *jetstream.StreamInfo, change configChange) error {
	desired := info.Config
	desired.Metadata = maps.Clone(desired.Metadata)
	if err := change(ctx, &desired); err != nil {
		return err
	}
	if !stream.NeedsUpdate(info.Config, desired) && heldAge(&info.Config) == heldAge(&desired) {
		return nil
	}
	return s.reconfigure(ctx, change)
}

// UpdateStream is like cluster.Locker.UpdateStream, and accepts any stream. For a stream of stored topics, it also
// makes sure that the update does not undo a change of the subjects.
func (m *Manager) UpdateStream(ctx context.Context, name string, change cluster.StreamChange) (*jetstream.StreamInfo, error) {
	if s := m.ownStream(name); s != nil {
		return s.update(ctx, change)
	}
	return m.cfg.Locker.UpdateStream(ctx, name, change)
}
