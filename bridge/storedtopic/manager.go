package storedtopic

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

const (
	// topicsStreamName names the stream that stores the topics that are configured for replay. durableTopicsStreamName
	// names the stream that stores other topics while they have durable subscriptions.
	topicsStreamName, durableTopicsStreamName = "TOPICS", "DURABLE_TOPICS"
	// topicsChangedSubject is the subject on which a node announces that it has changed the subjects or the retention
	// of a stream.
	topicsChangedSubject = "_natstomp.stored_topics"
	// indexAgreementSubject is the subject on which the nodes of a cluster compare their indexes of stored subjects.
	indexAgreementSubject = "_natstomp.subject_index"
)

var (
	// ErrTopicNotStored means that a topic cannot be replayed because no stream retains its messages.
	ErrTopicNotStored = errors.New("the topic is not stored")
	// ErrDurableNotAllowed means that Config.AllowDurable rejects durable subscriptions on the topic.
	ErrDurableNotAllowed = errors.New("durable subscriptions are not allowed on the topic")
	// ErrDurableLeadingWildcard means that the destination of a durable subscription starts with a wildcard. Such a
	// subscription would make NATS store the messages of all subjects.
	ErrDurableLeadingWildcard = errors.New("the topic name of a durable subscription must not start with a wildcard")
	// ErrStreamOverlap means that another stream stores some, but not all, of a durable subscription's topics.
	ErrStreamOverlap = errors.New("another stream already stores some of the topics")
	// ErrTooManyLongTopics means that the subjects of durable subscriptions have room left only for short names.
	ErrTooManyLongTopics = errors.New("too many durable topics with long names")
)

// defaultCheckInterval is the default of Config.CheckInterval.
const defaultCheckInterval = 5 * time.Second

// Config configures a Manager. All fields are required unless they name a default.
type Config struct {
	Broker   *broker.Broker
	Router   *router.Router
	Streams  *stream.Client
	Dispatch *dispatch.Node
	Locker   *cluster.Locker
	Warnings *warning.Set
	Logger   *slog.Logger
	// Store holds the limits of each stream. A limit of 0 means no limit.
	Store config.Store
	// Topics lists the subjects of the topics that are stored for replay. They may contain wildcards.
	Topics []string
	// AllowDurable reports whether a durable subscription may cause a subject to be stored. By default all subjects
	// are allowed.
	AllowDurable func(subject string) bool
	// MaxDurables is the maximum number of durable subscriptions per stream. The default is no limit.
	MaxDurables int
	// UserShare is the fraction of MaxDurables that one owner may use (see package share). The default is all.
	UserShare float64
	// QueueSettings returns the settings of a virtual topic's queue.
	QueueSettings func(channel string) queue.Settings
	// MessageDefaults are the headers that selectors see if a message lacks them. By default there are none.
	MessageDefaults *message.DefaultHeaders
	// DeadLetter moves the few unacked messages that keep the stream of durable subscriptions full. By default they
	// stay.
	DeadLetter DeadLetterFunc
	// CheckInterval is how often the Manager deletes the acked messages of durable subscriptions, and looks for
	// subscriptions that native clients have deleted. The default is 5 s.
	CheckInterval time.Duration
	// Resend stores a copy of a message that only its subscription receives. It must not do so twice.
	Resend func(SkippedMessage) error
}

// Manager manages the streams that store topics, and the subscriptions that read them. Its methods are safe for
// concurrent use.
type Manager struct {
	cfg                    Config
	storeStream            *topicStream // stores /topic-store
	configuredTopicsStream *topicStream // stores the topics listed in the configuration
	durableTopicsStream    *topicStream // stores any other topic while it has durable subscriptions

	subjectIndex          atomic.Pointer[subjectIndex]
	indexAgreement        *cluster.Agreement       // keeps the nodes from using an outdated subjectIndex; nil unless in a cluster
	configuredSubjects    atomic.Pointer[[]string] // the configured topics, except those that another stream stores
	indexReloadSemaphore  chan struct{}            // capacity 1; serializes reloadSubjectIndex
	topicsChangedSub      *nats.Subscription
	ackQuerySub           *nats.Subscription
	lastDurableStreamInfo atomic.Pointer[jetstream.StreamInfo] // durableTopicsStream's state when watchDeletedDurables last polled it
	subjectTurns          share.Turns                          // keeps one user from filling the line for updateSubjects
	// isIndexRefreshPending is true while a call of RefreshIndex is scheduled, and isSubjectPrunePending while a call
	// of pruneSubjects is scheduled. The flags prevent duplicate calls.
	isIndexRefreshPending, isSubjectPrunePending atomic.Bool

	checkpoints      checkpointStore
	durableCreations durableCreations
	streamNames      []string // all streams that can have durable subscriptions
	lister           durableLister
	mu               sync.Mutex
	clientCounts     map[DurableKey]int // guarded by mu; the attached clients of this node

	pauseNoticeCount atomic.Uint64 // the calls of LoadPause
}

// New returns a Manager. Call Start before using it.
func New(cfg Config) *Manager {
	cfg.CheckInterval = cmp.Or(cfg.CheckInterval, defaultCheckInterval)
	streamNames := append([]string{durableTopicsStreamName, topicsStreamName, StoreStreamName}, cfg.Router.BoundTopicStreams()...)
	slices.Sort(streamNames)
	m := &Manager{
		cfg: cfg, indexReloadSemaphore: make(chan struct{}, 1), streamNames: slices.Compact(streamNames), clientCounts: map[DurableKey]int{},
		lister: durableLister{semaphore: make(chan struct{}, 1), oldest: map[backlogStart]oldestMessage{}},
	}
	m.checkpoints.cfg = &m.cfg
	m.checkpoints.lastCheckAt.Store(new(time.Now()))
	m.indexAgreement = m.newIndexAgreement()
	m.storeStream = m.newTopicStream(StoreStreamName, "natstomp /topic-store", cfg.Router.SubjectWildcard(router.Store), nil)
	m.configuredTopicsStream = m.newTopicStream(topicsStreamName, "natstomp destinations.stored_topics",
		PermanentSubject(topicsStreamName), m.restoreConfiguredSubjects)
	m.durableTopicsStream = m.newTopicStream(durableTopicsStreamName, "natstomp topics with durable subscriptions",
		PermanentSubject(durableTopicsStreamName), func(context.Context) error { return m.reloadSubjectIndex() })
	return m
}

// StreamForSend returns the stream that stores a /topic-store destination, or a topic for which IsStored was true. It
// creates the stream if necessary.
func (m *Manager) StreamForSend(route router.Route) (*stream.Stream, error) {
	if route.Pattern == router.Store {
		return m.storeStream.open()
	}
	// The topic may have stopped being stored after the caller checked IsStored. Then use the DURABLE_TOPICS stream.
	return cmp.Or(m.subjectIndex.Load().findStream(route.Subject), m.durableTopicsStream).open()
}

// Start subscribes to the changes made by other nodes. On a single node it also recovers the streams. Otherwise, call
// ApplyConfiguredTopics afterwards.
func (m *Manager) Start(ctx context.Context) (err error) {
	m.cfg.Streams.StartGoroutine(m.watchLosses)
	m.cfg.Streams.StartGoroutine(m.watchDeletedDurables)
	m.cfg.Streams.StartGoroutine(m.storeStream.watchRetention)
	m.cfg.Streams.StartGoroutine(m.configuredTopicsStream.watchRetention)
	m.cfg.Streams.StartGoroutine(m.runTrimmers)
	if m.indexAgreement != nil {
		m.cfg.Streams.StartGoroutine(func() { m.indexAgreement.Run(m.cfg.Streams.Lifetime()) })
	}
	m.topicsChangedSub, err = m.cfg.Broker.ControlConn.Subscribe(topicsChangedSubject, func(*nats.Msg) { m.scheduleIndexRefresh() })
	if err == nil && m.cfg.Broker.IsExternal() {
		m.cfg.Streams.StartGoroutine(m.watchCheckpoints)
		m.ackQuerySub, err = m.cfg.Broker.ControlConn.Subscribe(acksSubject, m.answerAckQuery)
	}
	if err != nil || m.cfg.Broker.IsShared() {
		return err
	}
	if err := errors.Join(m.recoverStream(ctx, m.storeStream), m.recoverStream(ctx, m.configuredTopicsStream), m.recoverStream(ctx, m.durableTopicsStream)); err != nil {
		return err
	}
	if _, err := m.cfg.Streams.StreamInfo(ctx, durableTopicsStreamName); err == nil {
		// Stop storing topics whose durable subscriptions no longer exist. Such topics remain in the stream if a native
		// client deleted the subscription or a node crashed.
		m.pruneSubjects()
	}
	return m.ApplyConfiguredTopics(ctx, true)
}

// Stop ends the subscriptions that Start has made. The goroutines end when Config.Streams stops.
func (m *Manager) Stop() {
	for _, sub := range []*nats.Subscription{m.topicsChangedSub, m.ackQuerySub} {
		if sub != nil {
			// This fails only if the connection is closed, which has ended the subscription too.
			_ = sub.Unsubscribe()
		}
	}
}

// PauseTrimming stops this node from deleting the messages of durable subscriptions until resume is called. It blocks
// until a running deletion has ended.
func (m *Manager) PauseTrimming() (resume func()) {
	for _, s := range m.ownStreams() {
		s.trimmer.pause()
	}
	return func() {
		for _, s := range m.ownStreams() {
			s.trimmer.resume()
		}
	}
}

// ExpiredCount returns the number of messages that this node has deleted because of store.durable_max_age.
func (m *Manager) ExpiredCount() uint64 { return m.durableTopicsStream.trimmer.expiredCount.Load() }
