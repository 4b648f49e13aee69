package storedtopic

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ApplyConfiguredTopics adds the topics of Config.Topics to the TOPICS stream and reloads the index of stored
// subjects. If removeUnused is set, it also removes the subjects that are no longer needed. Do not set removeUnused on
// external NATS, because another node may be configured to store different topics.
func (m *Manager) ApplyConfiguredTopics(ctx context.Context, removeUnused bool) error {
	var storableSubjects []string
	for _, subject := range m.cfg.Topics {
		if m.cfg.Broker.CheckDataFormat(subject) != nil {
			removeUnused = false // Nodes of an older version store this topic on another subject.
			continue
		}
		otherStream, _, err := m.findOverlappingStream(ctx, subject, topicsStreamName)
		if err != nil {
			return err
		}
		if otherStream == "" {
			storableSubjects = append(storableSubjects, subject)
			continue
		}
		m.cfg.Logger.Error("cannot store a topic listed in destinations.stored_topics because its subject overlaps another stream", "subject", subject, "stream", otherStream)
	}
	m.configuredSubjects.Store(&storableSubjects)
	_, err := m.cfg.Streams.StreamInfo(ctx, topicsStreamName)
	if errors.Is(err, jetstream.ErrStreamNotFound) && len(storableSubjects) == 0 {
		return m.reloadSubjectIndex()
	}
	if _, err = m.configuredTopicsStream.open(); err == nil {
		err = m.updateSubjects(m.configuredTopicsStream, func(ctx context.Context, currentSubjects []string) (_ []string, err error) {
			if removeUnused {
				currentSubjects, err = m.neededSubjects(ctx, m.configuredTopicsStream, currentSubjects, storableSubjects)
			}
			return extendSubjectsToCoverFilters(currentSubjects, storableSubjects), err
		})
	}
	if !errors.Is(err, ErrForeignStore) {
		return err
	}
	m.cfg.Logger.Error("cannot store the topics listed in destinations.stored_topics", "err", err)
	m.configuredSubjects.Store(nil)
	return m.reloadSubjectIndex()
}

// restoreConfiguredSubjects is called after the TOPICS stream may have been recreated. It reloads the index of stored
// subjects, and adds the configured topics that the stream lacks.
func (m *Manager) restoreConfiguredSubjects(ctx context.Context) error {
	if err := m.reloadSubjectIndex(); err != nil || !m.subjectIndex.Load().hasMissingSubjects {
		return err
	}
	return m.ApplyConfiguredTopics(ctx, false)
}

// findOverlappingStream returns the name of a stream whose subjects overlap the filter, or "" if there is none. It
// ignores queues and excludedStream. coversWholeFilter reports whether the stream stores all subjects of the filter.
func (m *Manager) findOverlappingStream(ctx context.Context, filter, excludedStream string) (name string, coversWholeFilter bool, err error) {
	names := m.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(filter))
	for candidate := range names.Name() {
		if candidate == excludedStream || coversWholeFilter || strings.HasPrefix(candidate, queue.StreamPrefix) {
			continue // Read the remaining names. Otherwise the goroutine that lists the streams would block.
		}
		info, err := m.cfg.Streams.StreamInfo(ctx, candidate)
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
func (m *Manager) neededSubjects(ctx context.Context, s *topicStream, currentSubjects, configuredSubjects []string) ([]string, error) {
	filters := append([]string{s.permanentSubject}, configuredSubjects...)
	listedConsumers := make(map[string]bool)
	err := m.cfg.Broker.ForEachConsumer(ctx, s.name, func(info *jetstream.ConsumerInfo) {
		listedConsumers[info.Name] = true
		filters = append(filters, stream.Filters(info.Config)...)
	})
	if err != nil {
		return nil, err
	}
	names, err := m.cfg.Broker.ConsumerNames(ctx, s.name)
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

// updateSubjects replaces the subjects of a stream with the result of update. It holds a cluster-wide lock during the
// change. Afterwards it reloads the index of stored subjects and notifies the other nodes.
func (m *Manager) updateSubjects(s *topicStream, update func(ctx context.Context, currentSubjects []string) ([]string, error)) error {
	subjectsChanged := false
	err := m.cfg.Streams.Retry(func(ctx context.Context) error {
		// With a lease, this node knows the revisions that have been confirmed to clients, and cannot undo one of them.
		if m.indexAgreement != nil && s == m.durableTopicsStream {
			if err := m.indexAgreement.WaitForLease(ctx); err != nil {
				return err
			}
		}
		_, err := s.update(ctx, func(info *jetstream.StreamInfo, cfg *jetstream.StreamConfig) (err error) {
			if !IsOwnStream(cfg) {
				return ErrForeignStore
			}
			if cfg.Subjects, err = update(ctx, cfg.Subjects); err == nil && !slices.Equal(cfg.Subjects, info.Config.Subjects) {
				subjectsChanged, cfg.Metadata[subjectsRevisionMetadataKey] = true, strconv.Itoa(subjectsRevision(info)+1)
			}
			return err
		})
		return err
	})
	if err != nil {
		return fmt.Errorf("updating the subjects of stream %s: %w", s.name, err)
	}
	if err := m.reloadSubjectIndex(); err != nil || !subjectsChanged {
		return err
	}
	return m.cfg.Broker.ControlConn.Publish(topicsChangedSubject, nil)
}

// schedulePruneSubjects runs pruneSubjects in the background, unless a run is already pending.
func (m *Manager) schedulePruneSubjects() {
	if m.isSubjectPrunePending.CompareAndSwap(false, true) {
		m.cfg.Streams.StartGoroutine(m.pruneSubjects)
	}
}

// mayHaveUnneededSubjects reports whether pruneSubjects may have something to remove. It takes no lock. All nodes
// notice a deleted subscription, and new subscriptions would have to wait while each of them held the lock in turn.
func (m *Manager) mayHaveUnneededSubjects(ctx context.Context, info *jetstream.StreamInfo) bool {
	needed, err := m.neededSubjects(ctx, m.durableTopicsStream, info.Config.Subjects, nil)
	return err != nil || len(needed) < len(info.Config.Subjects)
}

// pruneSubjects removes from the DURABLE_TOPICS stream the subjects that no durable subscription needs any more.
func (m *Manager) pruneSubjects() {
	defer m.isSubjectPrunePending.Store(false)
	err := m.updateSubjects(m.durableTopicsStream, func(ctx context.Context, currentSubjects []string) ([]string, error) {
		// Clear the flag before listing the subscriptions, so that any later deletion of a subscription schedules
		// pruneSubjects again.
		m.isSubjectPrunePending.Store(false)
		return m.neededSubjects(ctx, m.durableTopicsStream, currentSubjects, nil)
	})
	if err != nil && !errors.Is(err, ErrForeignStore) {
		m.cfg.Logger.Warn("failed to stop storing a topic that has no durable subscriptions", "err", err)
	}
}

// maxShortFilterBytes is the size in JSON up to which a subscription's filters count as short. All subjects of a stream
// must fit into one request. Half of it is reserved for short filters: 2,000 with NATS's default max_payload.
const maxShortFilterBytes = 256

func jsonSize(subjects []string) int64 {
	encoded, _ := json.Marshal(subjects) // Strings cannot fail.
	return int64(len(encoded))
}

// ensureSubjects makes the DURABLE_TOPICS stream store the subjects that match a durable subscription's filters.
// filtersChanged is true if the subscription is new or its filters were updated. An unchanged subscription is checked
// too, because a node may have crashed between creating the subscription and adding its subjects.
func (m *Manager) ensureSubjects(filters []string, filtersChanged bool, owner string) error {
	index := m.subjectIndex.Load()
	isStored := !slices.ContainsFunc(filters, func(filter string) bool { return index.findStream(filter) == nil })
	if isStored && !filtersChanged && !m.cfg.Locker.HasFailedUpdate(durableTopicsStreamName) {
		return nil
	}
	endTurn := m.subjectTurns.Wait(owner)
	defer endTurn()
	newFilters := slices.DeleteFunc(slices.Clone(filters), func(filter string) bool { return !m.isMissingFromIndex(filter) })
	err := m.updateSubjects(m.durableTopicsStream, func(_ context.Context, currentSubjects []string) ([]string, error) {
		subjects := extendSubjectsToCoverFilters(currentSubjects, filters)
		if jsonSize(filters) > maxShortFilterBytes && !slices.Equal(subjects, currentSubjects) &&
			jsonSize(subjects) > m.cfg.Broker.ControlConn.MaxPayload()/2 {
			return nil, ErrTooManyLongTopics
		}
		return subjects, nil
	})
	if stream.HasErrorCode(err, stream.CodeSubjectOverlap) {
		return fmt.Errorf("%w: %w", ErrStreamOverlap, err)
	}
	if err == nil && len(newFilters) > 0 {
		// JetStream responds with a PubAck to every stored message that has a reply subject. natstomp cannot turn that
		// off for requests only, because a request looks like any publish that waits for its PubAck.
		m.cfg.Logger.Warn("topic stored for a durable subscription", "subjects", strings.Join(newFilters, " "),
			"advice", "native NATS requests on these subjects now get a storage confirmation instead of the reply; "+
				"if a service uses them, exclude its topics with destinations.durable_topics, "+
				"and delete their durable subscriptions once the backlogs have been consumed")
	}
	return err
}

// watchDeletedDurables polls the DURABLE_TOPICS stream until the bridge stops. If a native client may have deleted a
// durable subscription, it stops storing the topics that are no longer needed. It also notices the topics that another
// node has added, because the announcement can be lost.
func (m *Manager) watchDeletedDurables() {
	for range stream.Ticks(m.cfg.Streams.Lifetime(), m.cfg.CheckInterval) {
		previousInfo := m.lastDurableStreamInfo.Load()
		if previousInfo == nil && !m.cfg.Broker.IsShared() {
			continue // The stream does not exist yet.
		}
		ctx, cancel := m.cfg.Streams.WithTimeout(stream.APITimeout)
		// If the request fails, skip this poll without logging. The SENDs and subscriptions that use the stream report
		// such errors themselves.
		if info, err := m.durableTopicsStream.currentInfo(ctx); err == nil {
			m.lastDurableStreamInfo.Store(info)
			if slices.ContainsFunc(info.Config.Subjects, m.isMissingFromIndex) {
				m.RefreshIndex()
			}
			wasConsumerDeleted := info.State.Consumers < cmp.Or(previousInfo, info).State.Consumers || info.State.Consumers == 0 && len(info.Config.Subjects) > 1
			if wasConsumerDeleted && IsOwnStream(&info.Config) && m.mayHaveUnneededSubjects(ctx, info) {
				m.schedulePruneSubjects()
			}
		}
		cancel()
	}
}

// isMissingFromIndex reports whether a SEND to a subject of the DURABLE_TOPICS stream would not wait for its PubAck.
func (m *Manager) isMissingFromIndex(subject string) bool {
	return subject != m.durableTopicsStream.permanentSubject && m.subjectIndex.Load().findStream(subject) == nil
}
