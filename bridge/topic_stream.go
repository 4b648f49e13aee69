package bridge

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/backlog"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// storeStreamName is the name of the stream behind /topic-store.
	storeStreamName = "STORE"
	// createdByNatstompMetadataKey is the stream metadata key that marks a topic stream as created by natstomp.
	createdByNatstompMetadataKey = "natstomp_store"
)

// ErrForeignStore means that natstomp cannot store topic messages because another application has created a stream with
// the name that natstomp needs, such as STORE.
var ErrForeignStore = errors.New("another application's stream has the name that natstomp needs for stored topics")

// StoreConfig configures the streams of stored topics. They use the same storage type and duplicate window as queues.
type StoreConfig struct {
	// MaxAge is how long a message is retained. 0 means forever.
	MaxAge time.Duration
	// MaxBytes is the maximum size of each stream in bytes. A full stream drops its oldest messages, except that
	// DURABLE_TOPICS drops those of the largest backlog (see package backlog). 0 means no limit.
	MaxBytes int64
	// MaxMessages is how many messages each subject retains, except in DURABLE_TOPICS. 0 means no limit.
	MaxMessages int64
	// SubjectFilter is the subject filter of /topic-store, such as "stomp.store.>".
	SubjectFilter string
	// Topics lists the subjects of the topics that are stored for replay. They may contain wildcards.
	Topics []string
	// AllowDurable reports whether a durable subscription may cause a subject to be stored. If AllowDurable is nil, all
	// subjects are allowed.
	AllowDurable func(subject string) bool
	// MaxDurables is the maximum number of durable subscriptions per stream. 0 means no limit.
	MaxDurables int
}

// topicStream manages one of the streams that store topic messages: STORE, TOPICS or DURABLE_TOPICS.
type topicStream struct {
	b                  *Bridge
	cache              stream.Cache[*stream.Stream] // holds the stream once it has been opened
	name               string
	description        string
	permanentSubject   string // a subject that the stream has even if it stores no other subjects
	hasDynamicSubjects bool   // subjects are added and removed at run time; see storedTopics
	revisions          revisionTracker
}

// streamForReplay returns the stream from which the route's messages can be replayed. It creates the stream if
// necessary.
func (b *Bridge) streamForReplay(route router.Route) (*stream.Stream, error) {
	switch {
	case route.Pattern == router.Events:
		return b.storedTopics.streamForReplay(route.Subject)
	case route.Binding != nil:
		return b.bindings.resolveStream(route.Binding)
	}
	return b.storeStream.open()
}

// SubscribeOrdered replays the route's channels in order, from startPosition to endPosition. If filters is not empty,
// those subjects of the route's stream are replayed instead. The call blocks until JetStream has created the consumer,
// so r receives every message stored after the call returns. The caller must call Stop on the result.
func (b *Bridge) SubscribeOrdered(route router.Route, filters []string, startPosition stream.StartPosition, endPosition stream.StopCondition, deliveryOpts message.DeliveryOptions, r stream.OrderedReceiver) (*stream.OrderedReader, error) {
	st, err := b.streamForReplay(route)
	if err != nil {
		return nil, err
	}
	if len(filters) == 0 {
		filters = []string{subjectFilter(route)}
	}
	if err := stream.ResolveStart(&startPosition, b.Streams, b.cfg.Broker, st.Name, filters, deliveryOpts.Account); err != nil {
		return nil, err
	}
	return st.Read(filters, startPosition, endPosition, deliveryOpts.ForRoute(route), r)
}

// subjectFilter returns the filter that selects the route's messages in their stream.
func subjectFilter(route router.Route) string {
	if route.Subject == "" {
		return ">" // The destination is bound to a whole stream.
	}
	return route.Subject
}

// recoverStream applies the current settings to the stream, if it exists from an earlier run, and requeues its unacked
// messages.
func (s *topicStream) recoverStream(ctx context.Context) error {
	_, err := s.b.Streams.StreamInfo(ctx, s.name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("looking up stream %s: %w", s.name, err)
	}
	if _, err = s.open(); errors.Is(err, ErrForeignStore) {
		s.b.log.Warn("stored topics are unavailable", "stream", s.name, "err", err)
		return nil
	}
	if err != nil {
		return err
	}
	return s.b.RequeueUnacked(ctx, s.name)
}

// open returns the stream. The first call creates the stream or updates its settings.
func (s *topicStream) open() (*stream.Stream, error) {
	return s.cache.Get(s.name, func() (*stream.Stream, error) {
		st := stream.NewStream(s.b.Streams, s.name)
		if s.hasDynamicSubjects {
			st.EnableResend(message.MarkAsRepublished)
		}
		st.RetriesWhenFull = s.name == durableTopicsStreamName
		var wasOpenedBefore atomic.Bool
		st.EnsureExists = func(ctx context.Context) error {
			err := st.CreateIfMissing(ctx, s.config(st), s.adoptExistingStream)
			if err != nil || !s.hasDynamicSubjects || !wasOpenedBefore.Swap(true) {
				return err
			}
			// CreateIfMissing may just have recreated a deleted stream, which then lacks the subjects of the stored
			// topics. Add those subjects again, so that pending SENDs can be stored.
			return s.b.storedTopics.restoreSubjects(ctx, s)
		}
		if err := s.b.Streams.Retry(st.EnsureExists); err != nil {
			return st, err
		}
		if err := s.b.cfg.Broker.RecordStream(s.name); err != nil {
			s.b.log.Warn("failed to record a stream; its loss in a crash would not be noticed", "stream", s.name, "err", err)
		}
		return st, nil
	})
}

// limits returns the stream's configuration without its subjects.
func (s *topicStream) limits() jetstream.StreamConfig {
	c := s.b.baseStreamConfig(s.name, s.b.cfg.Store.MaxBytes, s.b.cfg.Store.MaxAge)
	c.Description, c.Metadata = s.description, map[string]string{createdByNatstompMetadataKey: "1"}
	c.Retention, c.Discard = jetstream.LimitsPolicy, jetstream.DiscardOld
	if s.name == durableTopicsStreamName {
		backlog.Configure(&c)
	} else {
		c.MaxMsgsPerSubject = s.b.cfg.Store.MaxMessages
	}
	return c
}

func (s *topicStream) config(st *stream.Stream) jetstream.StreamConfig {
	c := s.limits()
	c.Subjects = []string{s.permanentSubject}
	if !s.hasDynamicSubjects {
		c.Subjects = append(c.Subjects, st.DedupMarkerSubject(">"))
	}
	return c
}

// adoptExistingStream prepares an existing stream for use. If natstomp created the stream, adoptExistingStream updates
// its settings. Any other stream is rejected with ErrForeignStore.
func (s *topicStream) adoptExistingStream(ctx context.Context, desiredConfig jetstream.StreamConfig) error {
	stream, err := s.b.cfg.Broker.JS.Stream(ctx, s.name)
	if err != nil {
		return err
	}
	currentConfig := stream.CachedInfo().Config
	isCreatedByNatstomp := currentConfig.Metadata[createdByNatstompMetadataKey] != ""
	if s.hasDynamicSubjects {
		desiredConfig.Subjects = currentConfig.Subjects
	}
	switch {
	case !isCreatedByNatstomp:
		return fmt.Errorf("%w: %v", ErrForeignStore, currentConfig.Subjects)
	case s.b.cfg.Broker.IsShared():
		// Other nodes may share the stream, so do not overwrite its limits here.
		return s.enableFeatures(ctx, currentConfig, desiredConfig.Subjects)
	case !streamNeedsUpdate(currentConfig, desiredConfig):
		return nil
	}
	desiredConfig.Storage, desiredConfig.Replicas, desiredConfig.Metadata = currentConfig.Storage, currentConfig.Replicas, currentConfig.Metadata
	_, err = s.b.cfg.Broker.JS.UpdateStream(ctx, desiredConfig)
	return err
}

// enableFeatures applies stream.AddFeatures to a shared stream. It also reconfigures a DURABLE_TOPICS stream in which
// JetStream itself would delete messages.
func (s *topicStream) enableFeatures(ctx context.Context, current jetstream.StreamConfig, subjects []string) error {
	enable := func(cfg *jetstream.StreamConfig) {
		stream.AddFeatures(cfg, subjects...)
		if s.name == durableTopicsStreamName {
			backlog.Configure(cfg)
		}
	}
	desired := current
	if enable(&desired); !streamNeedsUpdate(current, desired) {
		return nil
	}
	defer s.b.storedTopics.trimmer.Wake()
	_, err := s.b.UpdateStream(ctx, s.name, func(_ *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
		enable(cfg)
		return nil
	})
	return err
}
