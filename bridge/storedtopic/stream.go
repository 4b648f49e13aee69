package storedtopic

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// StoreStreamName is the name of the stream behind /topic-store.
	StoreStreamName = "STORE"
	// createdByNatstompMetadataKey is the stream metadata key that marks a topic stream as created by natstomp.
	createdByNatstompMetadataKey = "natstomp_store"
	// createStoreTimeout limits how long CreateStore delays the start of a node.
	createStoreTimeout = 2 * time.Second
)

// ErrForeignStore means that natstomp cannot store topic messages because another application has created a stream with
// the name that natstomp needs, such as STORE.
var ErrForeignStore = errors.New("another application's stream has the name that natstomp needs for stored topics")

// IsOwnStream reports whether natstomp has created a stream in order to store topics.
func IsOwnStream(cfg *jetstream.StreamConfig) bool {
	return cfg.Metadata[createdByNatstompMetadataKey] != ""
}

// PermanentSubject returns the subject that the stream TOPICS or DURABLE_TOPICS has even if it stores no topic. It
// returns "" for any other stream.
func PermanentSubject(streamName string) string {
	switch streamName {
	case topicsStreamName:
		return "_natstomp.topics"
	case durableTopicsStreamName:
		return "_natstomp.durable_topics"
	}
	return ""
}

// topicStream manages one of the streams that store topic messages: STORE, TOPICS or DURABLE_TOPICS.
type topicStream struct {
	cfg              *Config
	cache            stream.Cache[*stream.Stream] // holds the stream once it has been opened
	name             string
	description      string
	permanentSubject string // a subject that the stream has even if it stores no other subjects
	revisions        revisionTracker
	trimmer          *trimmer
	checkpoints      *checkpointStore
	// lastInfo is the latest state that this node has read, or nil if it has never seen the stream.
	lastInfo        atomic.Pointer[jetstream.StreamInfo]
	updateSemaphore chan struct{} // capacity 1; lets only one goroutine of this node poll for the stream's lock
	// restoreSubjects is called after the stream may have been recreated. It is nil for STORE, whose subjects are not
	// added and removed at run time.
	restoreSubjects func(context.Context) error
}

func (m *Manager) newTopicStream(name, description, permanentSubject string, restoreSubjects func(context.Context) error) *topicStream {
	s := &topicStream{
		cfg: &m.cfg, name: name, description: description, permanentSubject: permanentSubject, restoreSubjects: restoreSubjects,
		checkpoints: &m.checkpoints, updateSemaphore: make(chan struct{}, 1),
	}
	s.trimmer = &trimmer{cfg: s.cfg, stream: s, semaphore: make(chan struct{}, 1)}
	return s
}

func (s *topicStream) hasDynamicSubjects() bool { return s.restoreSubjects != nil }

func (m *Manager) ownStreams() [3]*topicStream {
	return [...]*topicStream{m.storeStream, m.configuredTopicsStream, m.durableTopicsStream}
}

// ownStream returns the stream with the given name, or nil if it is none of the three.
func (m *Manager) ownStream(name string) *topicStream {
	for _, s := range m.ownStreams() {
		if s.name == name {
			return s
		}
	}
	return nil
}

// CreateStore makes one attempt to create the stream of /topic-store, so that native clients can publish to it. If that
// fails, the first STOMP client that needs the stream creates it. CreateStore does nothing on an external NATS server,
// where the stream would reserve store.max_bytes of storage that queues may need.
func (m *Manager) CreateStore(ctx context.Context) {
	// Looking at the files also finds a stream that NATS could not load, which must not be overwritten.
	if m.cfg.Broker.IsExternal() || slices.Contains(nodestore.StreamNames(m.cfg.Broker.StoreDir()), StoreStreamName) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, createStoreTimeout)
	defer cancel()
	_, err := m.cfg.Broker.JS.StreamNameBySubject(ctx, m.storeStream.permanentSubject)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		_, err = m.cfg.Broker.JS.CreateStream(ctx, m.storeStream.config())
	}
	if err != nil {
		m.cfg.Logger.Info("the stream of /topic-store will be created later", "err", err)
	}
}

// IsUnusedStore reports whether a stream is that of /topic-store, has never had a message, and has no consumers.
func IsUnusedStore(info *jetstream.StreamInfo) bool {
	isCurrent := info.Cluster == nil || info.Cluster.Leader != "" // Without a leader, an outdated replica may respond.
	return isCurrent && info.Config.Name == StoreStreamName && info.State.LastSeq == 0 && info.State.Consumers == 0
}

// ApplySettings updates a stream of stored topics to this node's settings. It ignores any other stream.
func (m *Manager) ApplySettings(listed *jetstream.StreamInfo) error {
	s := m.ownStream(listed.Config.Name)
	if s == nil {
		return nil
	}
	apply := func(ctx context.Context, cfg *jetstream.StreamConfig) error {
		if limits := s.limits(); IsOwnStream(cfg) {
			cfg.MaxBytes, cfg.MaxAge, cfg.Duplicates = limits.MaxBytes, limits.MaxAge, limits.Duplicates
			cfg.MaxMsgsPerSubject, cfg.Retention = limits.MaxMsgsPerSubject, limits.Retention
			delete(cfg.Metadata, heldAgeMetadataKey)
		}
		return s.holdIfNeeded(ctx, cfg)
	}
	return m.cfg.Streams.Retry(func(ctx context.Context) error { return s.reconfigureIfChanged(ctx, listed, apply) })
}

// open returns the stream. The first call creates the stream or updates its settings.
func (s *topicStream) open() (*stream.Stream, error) {
	return s.cache.Get(s.name, func() (*stream.Stream, error) {
		st := stream.NewStream(s.cfg.Streams, s.name)
		if s.hasDynamicSubjects() {
			st.EnableResend(message.MarkAsRepublished)
		}
		st.PublishWindow.SizeLimit = StoreMaxBytes
		var wasOpenedBefore atomic.Bool
		st.EnsureExists = func(ctx context.Context) error {
			err := st.CreateIfMissing(ctx, s.config(), s.adoptExistingStream)
			if err != nil || !s.hasDynamicSubjects() || !wasOpenedBefore.Swap(true) {
				return err
			}
			// CreateIfMissing may just have recreated a deleted stream, which then lacks the subjects of the stored
			// topics. Add those subjects again, so that pending SENDs can be stored.
			return s.restoreSubjects(ctx)
		}
		if err := s.cfg.Streams.Retry(st.EnsureExists); err != nil {
			return st, err
		}
		if err := s.cfg.Streams.Retry(func(ctx context.Context) error {
			_, err := s.checkRetention(ctx, false)
			return err
		}); err != nil {
			return st, err
		}
		if err := s.cfg.Broker.RecordStream(s.name); err != nil {
			s.cfg.Logger.Warn("failed to record a stream; its loss in a crash would not be noticed", "stream", s.name, "err", err)
		}
		return st, nil
	})
}

// limits returns the stream's configuration without its subjects. For a log, see also hold.
func (s *topicStream) limits() jetstream.StreamConfig {
	store, discard := s.cfg.Store, jetstream.DiscardOld
	if s.name == durableTopicsStreamName {
		// JetStream then deletes no message, even if MaxBytes is lowered below the size of the stream.
		store.MaxAge, store.MaxMessages, discard = 0, 0, jetstream.DiscardNew
	}
	c := s.cfg.Streams.BaseStreamConfig(s.name, int64(store.MaxBytes), historyAge(store))
	c.Description, c.Metadata = s.description, map[string]string{createdByNatstompMetadataKey: "1"}
	c.Retention, c.Discard, c.MaxMsgsPerSubject = jetstream.LimitsPolicy, discard, int64(store.MaxMessages)
	return c
}

func (s *topicStream) config() jetstream.StreamConfig {
	c := s.limits()
	c.Subjects = []string{s.permanentSubject}
	if !s.hasDynamicSubjects() {
		c.Subjects = append(c.Subjects, stream.DedupMarkerSubject(s.name, ">"))
	}
	return c
}

// adoptExistingStream prepares an existing stream for use. If natstomp created the stream, adoptExistingStream updates
// its settings. Any other stream is rejected with ErrForeignStore.
func (s *topicStream) adoptExistingStream(ctx context.Context, desiredConfig jetstream.StreamConfig) error {
	info, err := s.cfg.Streams.StreamInfo(ctx, s.name)
	if err != nil {
		return err
	}
	if !IsOwnStream(&info.Config) {
		return fmt.Errorf("%w: %v", ErrForeignStore, info.Config.Subjects)
	}
	return s.reconfigureIfChanged(ctx, info, func(ctx context.Context, cfg *jetstream.StreamConfig) error {
		if s.hasDynamicSubjects() {
			desiredConfig.Subjects = cfg.Subjects
		}
		if s.cfg.Broker.IsShared() {
			// Other nodes may share the stream, so do not overwrite its limits here.
			s.enableFeatures(cfg, desiredConfig.Subjects)
		} else {
			desiredConfig.Storage, desiredConfig.Replicas, desiredConfig.Metadata = cfg.Storage, cfg.Replicas, cfg.Metadata
			if s.isLog() {
				desiredConfig.Discard = cfg.Discard
			}
			*cfg = desiredConfig
			delete(cfg.Metadata, heldAgeMetadataKey)
		}
		return s.holdIfNeeded(ctx, cfg)
	})
}

// enableFeatures applies stream.AddFeatures to a shared stream. It also reconfigures a DURABLE_TOPICS stream in which
// JetStream itself would delete messages.
func (s *topicStream) enableFeatures(cfg *jetstream.StreamConfig, subjects []string) {
	stream.AddFeatures(cfg, subjects...)
	if !s.isLog() {
		cfg.Retention = jetstream.LimitsPolicy
		cfg.Discard = jetstream.DiscardNew
	}
}
