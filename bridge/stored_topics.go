package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/backlog"
	"github.com/natstomp/natstomp/bridge/durable"
	"github.com/natstomp/natstomp/bridge/internal/agreement"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// topicsLockName names the lock that guards changes to the streams of stored topics.
	topicsLockName = "topics"
	// topicsStreamName names the stream that stores the topics that are configured for replay. durableTopicsStreamName
	// names the stream that stores other topics while they have durable subscriptions.
	topicsStreamName, durableTopicsStreamName = "TOPICS", "DURABLE_TOPICS"
	// topicsChangedSubject is the subject on which a node announces that it has changed the subjects of the TOPICS or
	// DURABLE_TOPICS stream.
	topicsChangedSubject = "_natstomp.stored_topics"
	// indexAgreementSubject is the subject on which the nodes of a cluster compare their indexes of stored subjects.
	indexAgreementSubject = "_natstomp.subject_index"
)

var (
	// ErrTopicNotStored means that a topic cannot be replayed because no stream retains its messages.
	ErrTopicNotStored = errors.New("the topic is not stored")
	// ErrDurableNotAllowed means that StoreConfig.AllowDurable rejects durable subscriptions on the topic.
	ErrDurableNotAllowed = errors.New("durable subscriptions are not allowed on the topic")
	// ErrDurableLeadingWildcard means that the destination of a durable subscription starts with a wildcard. Such a
	// subscription would make NATS store the messages of all subjects.
	ErrDurableLeadingWildcard = errors.New("the topic name of a durable subscription must not start with a wildcard")
	// ErrStreamOverlap means that another stream stores some, but not all, of a durable subscription's topics.
	ErrStreamOverlap = errors.New("another stream already stores some of the topics")
)

// storedTopics manages the /topic destinations whose messages are also stored in a stream. The streams capture the
// topics' ordinary subjects, so they also store the messages of native publishers. Non-durable subscriptions work as on
// any other topic.
type storedTopics struct {
	b                      *Bridge
	configuredTopicsStream topicStream // stores the topics listed in the configuration
	durableTopicsStream    topicStream // stores any other topic while it has durable subscriptions
	subjectIndex           atomic.Pointer[subjectIndex]
	indexAgreement         *agreement.Node          // keeps the nodes from using an outdated subjectIndex; nil unless in a cluster
	configuredSubjects     atomic.Pointer[[]string] // the configured topics, except those that another stream stores
	indexReloadSemaphore   chan struct{}            // capacity 1; serializes reloadSubjectIndex
	topicsChangedSub       *nats.Subscription
	lastDurableStreamInfo  atomic.Pointer[jetstream.StreamInfo] // durableTopicsStream's state when watchDeletedDurables last polled it
	trimmer                *backlog.Trimmer                     // deletes the messages of durableTopicsStream
	subjectTurns           share.Turns                          // keeps one user from filling the line for updateSubjects

	// isIndexRefreshPending is true while a call of refreshSubjectIndex is scheduled, and isSubjectPrunePending while a
	// call of pruneSubjects is scheduled. The flags prevent duplicate calls.
	isIndexRefreshPending, isSubjectPrunePending atomic.Bool
}

func newStoredTopics(b *Bridge) *storedTopics {
	t := &storedTopics{
		b: b,
		configuredTopicsStream: topicStream{
			b: b, name: topicsStreamName, description: "natstomp destinations.stored_topics",
			permanentSubject: "_natstomp.topics", hasDynamicSubjects: true,
		},
		durableTopicsStream: topicStream{
			b: b, name: durableTopicsStreamName, description: "natstomp topics with durable subscriptions",
			permanentSubject: "_natstomp.durable_topics", hasDynamicSubjects: true,
		},
		trimmer:              b.newBacklogTrimmer(),
		indexReloadSemaphore: make(chan struct{}, 1),
	}
	t.indexAgreement = t.newIndexAgreement()
	return t
}

// streamForSubject returns the stream that stores a subject.
func (t *storedTopics) streamForSubject(subject string) (*stream.Stream, error) {
	if storingStream := t.subjectIndex.Load().findStream(subject); storingStream != nil {
		return storingStream.open()
	}
	// The topic stopped being stored after the caller checked IsStored. Fall back to the DURABLE_TOPICS stream.
	return t.durableTopicsStream.open()
}

// start subscribes to the changes made by other nodes. On a single node it also recovers the streams.
func (t *storedTopics) start(ctx context.Context) (err error) {
	t.b.Streams.StartGoroutine(t.watchDeletedDurables)
	t.trimmer.Start()
	if t.indexAgreement != nil {
		t.b.Streams.StartGoroutine(func() { t.indexAgreement.Run(t.b.Streams.Lifetime()) })
	}
	t.topicsChangedSub, err = t.b.cfg.Broker.ControlConn.Subscribe(topicsChangedSubject, func(*nats.Msg) { t.scheduleIndexRefresh() })
	if err != nil || t.b.cfg.Broker.IsShared() {
		return err
	}
	if err := errors.Join(t.configuredTopicsStream.recoverStream(ctx), t.durableTopicsStream.recoverStream(ctx)); err != nil {
		return err
	}
	if _, err := t.b.Streams.StreamInfo(ctx, durableTopicsStreamName); err == nil {
		// Stop storing topics whose durable subscriptions no longer exist. Such topics remain in the stream if a native
		// client deleted the subscription or a node crashed.
		t.pruneSubjects()
	}
	return t.applyConfiguredTopics(ctx, true)
}

func (t *storedTopics) stop() {
	if t.topicsChangedSub != nil {
		// This fails only if the connection is closed, which has ended the subscription too.
		_ = t.topicsChangedSub.Unsubscribe()
	}
}

// applyConfiguredTopics adds the topics of StoreConfig.Topics to the TOPICS stream and reloads the index of stored
// subjects. If removeUnused is set, it also removes the subjects that are no longer needed. Do not set removeUnused on
// external NATS, because another node may be configured to store different topics.
func (t *storedTopics) applyConfiguredTopics(ctx context.Context, removeUnused bool) error {
	var storableSubjects []string
	for _, subject := range t.b.cfg.Store.Topics {
		otherStream, _, err := t.findOverlappingStream(ctx, subject, topicsStreamName)
		if err != nil {
			return err
		}
		if otherStream == "" {
			storableSubjects = append(storableSubjects, subject)
			continue
		}
		t.b.log.Error("cannot store a topic listed in destinations.stored_topics because its subject overlaps another stream", "subject", subject, "stream", otherStream)
	}
	t.configuredSubjects.Store(&storableSubjects)
	_, err := t.b.Streams.StreamInfo(ctx, topicsStreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) && len(storableSubjects) == 0 {
		return t.reloadSubjectIndex()
	}
	if _, err = t.configuredTopicsStream.open(); err == nil {
		err = t.updateSubjects(&t.configuredTopicsStream, func(ctx context.Context, currentSubjects []string) (_ []string, err error) {
			if removeUnused {
				currentSubjects, err = t.neededSubjects(ctx, &t.configuredTopicsStream, currentSubjects, storableSubjects)
			}
			return extendSubjectsToCoverFilters(currentSubjects, storableSubjects), err
		})
	}
	if !errors.Is(err, ErrForeignStore) {
		return err
	}
	t.b.log.Error("cannot store the topics listed in destinations.stored_topics", "err", err)
	t.configuredSubjects.Store(nil)
	return t.reloadSubjectIndex()
}

// findOverlappingStream returns the name of a stream whose subjects overlap the filter, or "" if there is none. It
// ignores queues and excludedStream. coversWholeFilter reports whether the stream stores all subjects of the filter.
func (t *storedTopics) findOverlappingStream(ctx context.Context, filter, excludedStream string) (name string, coversWholeFilter bool, err error) {
	names := t.b.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(filter))
	for candidate := range names.Name() {
		if candidate == excludedStream || coversWholeFilter || strings.HasPrefix(candidate, queueStreamPrefix) {
			continue // Read the remaining names. Otherwise the goroutine that lists the streams would block.
		}
		info, err := t.b.Streams.StreamInfo(ctx, candidate)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue // The stream was deleted in the meantime.
		}
		if err != nil {
			return "", false, err
		}
		name, coversWholeFilter = candidate, router.AnyCovers(info.Config.Subjects, filter)
	}
	if err := names.Err(); err != nil {
		return "", false, fmt.Errorf("looking up streams for subject %s: %w", filter, err)
	}
	return name, coversWholeFilter, nil
}

// extendSubjectsToCoverFilters returns a stream's subjects, extended so that they match everything that the filters
// match. It avoids unnecessary changes, because a stream can miss messages while its subjects are being updated.
func extendSubjectsToCoverFilters(subjects, filters []string) []string {
	for _, filter := range filters {
		if !router.AnyCovers(subjects, filter) {
			subjects = router.MergeOverlappingPatterns(append(slices.Clone(subjects), filter))
		}
	}
	return subjects
}

// neededSubjects returns the entries of currentSubjects that the stream still needs. A subject is needed if it overlaps
// a configured topic or the filter of a consumer. A wildcard subject that matches more than necessary stays as it is,
// because a stream can miss messages while its subjects are being updated.
func (t *storedTopics) neededSubjects(ctx context.Context, s *topicStream, currentSubjects, configuredSubjects []string) ([]string, error) {
	filters := append([]string{s.permanentSubject}, configuredSubjects...)
	listedConsumers := make(map[string]bool)
	err := t.b.forEachConsumer(ctx, s.name, func(info *jetstream.ConsumerInfo) {
		listedConsumers[info.Name] = true
		filters = append(filters, durable.Filters(info.Config)...)
	})
	if err != nil {
		return nil, err
	}
	names, err := t.b.cfg.Broker.ConsumerNames(ctx, s.name)
	if err != nil || slices.ContainsFunc(names, func(name string) bool { return !listedConsumers[name] }) {
		// The list of consumers may be incomplete, for example because a cluster server did not respond in time. Keep
		// all subjects, because an unlisted consumer may need any of them.
		return currentSubjects, err
	}
	filterSet := make(map[string]bool, len(filters))
	for _, filter := range filters {
		filterSet[filter] = true
	}
	return slices.DeleteFunc(slices.Clone(currentSubjects), func(subject string) bool {
		return !filterSet[subject] && !slices.ContainsFunc(filters, func(filter string) bool { return router.Overlap(subject, filter) })
	}), nil
}

// forEachConsumer calls f for each consumer of a stream, including those of native clients.
func (b *Bridge) forEachConsumer(ctx context.Context, streamName string, f func(*jetstream.ConsumerInfo)) error {
	s, err := b.cfg.Broker.JS.Stream(ctx, streamName)
	if err != nil {
		return err
	}
	lister := s.ListConsumers(ctx)
	for info := range lister.Info() {
		f(info)
	}
	if err := lister.Err(); err != nil {
		return fmt.Errorf("listing the consumers of stream %s: %w", streamName, err)
	}
	return nil
}

// updateSubjects replaces the subjects of a stream with the result of update. It holds a cluster-wide lock during the
// change. Afterwards it reloads the index of stored subjects and notifies the other nodes.
func (t *storedTopics) updateSubjects(s *topicStream, update func(ctx context.Context, currentSubjects []string) ([]string, error)) error {
	subjectsChanged := false
	err := t.b.Streams.Retry(func(ctx context.Context) error {
		// With a lease, this node knows the revisions that have been confirmed to clients, and cannot undo one of them.
		if t.indexAgreement != nil && s == &t.durableTopicsStream {
			if err := t.indexAgreement.WaitForLease(ctx); err != nil {
				return err
			}
		}
		return t.b.locker.Do(ctx, topicsLockName, func() error {
			info, err := s.currentInfo(ctx)
			if err != nil {
				return err
			}
			cfg := info.Config
			if cfg.Metadata[createdByNatstompMetadataKey] == "" {
				return ErrForeignStore
			}
			if cfg.Subjects, err = update(ctx, cfg.Subjects); err != nil || slices.Equal(cfg.Subjects, info.Config.Subjects) {
				return err
			}
			subjectsChanged, cfg.Metadata[subjectsRevisionMetadataKey] = true, strconv.Itoa(subjectsRevision(info)+1)
			updated, err := t.b.cfg.Broker.JS.UpdateStream(ctx, cfg)
			if err != nil {
				return err
			}
			_ = s.revisions.check(updated.CachedInfo()) // This only records the new revision.
			return nil
		})
	})
	if err != nil {
		return fmt.Errorf("updating the subjects of stream %s: %w", s.name, err)
	}
	if err := t.reloadSubjectIndex(); err != nil || !subjectsChanged {
		return err
	}
	return t.b.cfg.Broker.ControlConn.Publish(topicsChangedSubject, nil)
}

// restoreSubjects is called after the stream s may have been recreated. It reloads the index of stored subjects. If s
// is the TOPICS stream and lacks some configured topics, restoreSubjects adds them again.
func (t *storedTopics) restoreSubjects(ctx context.Context, s *topicStream) error {
	if err := t.reloadSubjectIndex(); err != nil || s != &t.configuredTopicsStream || !t.subjectIndex.Load().hasMissingSubjects {
		return err
	}
	return t.applyConfiguredTopics(ctx, false)
}

// streamForReplay returns the TOPICS stream if it stores all subjects that match the filter. Otherwise it returns
// ErrTopicNotStored.
func (t *storedTopics) streamForReplay(filter string) (*stream.Stream, error) {
	if t.subjectIndex.Load().findStream(filter) == &t.configuredTopicsStream {
		return t.configuredTopicsStream.open()
	}
	return nil, ErrTopicNotStored
}

// streamForDurable returns the stream that holds a durable subscription, or the stream in which to create it.
func (t *storedTopics) streamForDurable(route router.Route, id DurableID, startPosition *stream.StartPosition) (*stream.Stream, error) {
	if route.Pattern == router.Events {
		if name, _, err := t.b.findDurable(route, id); err == nil {
			return t.streamByName(name, route.Binding)
		} else if !errors.Is(err, ErrNoDurable) {
			return nil, err
		}
	}
	return t.streamForNewDurable(route, startPosition)
}

// streamForNewDurable returns the stream in which to create a durable subscription. It fails if no stream is suitable.
func (t *storedTopics) streamForNewDurable(route router.Route, startPosition *stream.StartPosition) (*stream.Stream, error) {
	switch {
	case route.Pattern != router.Events:
		return t.b.streamForReplay(route)
	case route.LeadingWildcard:
		return nil, ErrDurableLeadingWildcard
	}
	name, coversWholeFilter := "", false
	err := t.b.Streams.Retry(func(ctx context.Context) (err error) {
		name, coversWholeFilter, err = t.findOverlappingStream(ctx, route.Subject, durableTopicsStreamName)
		return err
	})
	switch allowDurable := t.b.cfg.Store.AllowDurable; {
	case err != nil:
		return nil, err
	case coversWholeFilter:
		return t.streamByName(name, route.Binding)
	case name != "":
		t.b.log.Warn("rejected durable subscription because another stream stores some of its topics", "subject", route.Subject, "stream", name)
		return nil, ErrStreamOverlap
	case route.Binding != nil && route.Binding.Stream != "":
		return nil, bindingError(route.Binding, jetstream.ErrStreamNotFound)
	case allowDurable != nil && !allowDurable(route.Subject):
		return nil, ErrDurableNotAllowed
	case startPosition != nil && startPosition.Kind != stream.StartNew:
		return nil, ErrTopicNotStored
	}
	return t.durableTopicsStream.open()
}

// streamByName returns a stream that stores a topic. The topic's binding, which may be nil, must name any stream that
// natstomp did not create.
func (t *storedTopics) streamByName(name string, binding *router.Binding) (*stream.Stream, error) {
	switch name {
	case topicsStreamName:
		return t.configuredTopicsStream.open()
	case durableTopicsStreamName:
		return t.durableTopicsStream.open()
	}
	if binding == nil || binding.Stream != name {
		return nil, fmt.Errorf("%w: %s", ErrStreamNotBound, name)
	}
	return t.b.bindings.resolveStream(binding)
}

// schedulePruneSubjects runs pruneSubjects in the background, unless a run is already pending.
func (t *storedTopics) schedulePruneSubjects() {
	if t.isSubjectPrunePending.CompareAndSwap(false, true) {
		t.b.Streams.StartGoroutine(t.pruneSubjects)
	}
}

// pruneSubjects removes from the DURABLE_TOPICS stream the subjects that no durable subscription needs any more.
func (t *storedTopics) pruneSubjects() {
	defer t.isSubjectPrunePending.Store(false)
	err := t.updateSubjects(&t.durableTopicsStream, func(ctx context.Context, currentSubjects []string) ([]string, error) {
		// Clear the flag before listing the subscriptions, so that any later deletion of a subscription schedules
		// pruneSubjects again.
		t.isSubjectPrunePending.Store(false)
		return t.neededSubjects(ctx, &t.durableTopicsStream, currentSubjects, nil)
	})
	if err != nil && !errors.Is(err, ErrForeignStore) {
		t.b.log.Warn("failed to stop storing a topic that has no durable subscriptions", "err", err)
	}
}
