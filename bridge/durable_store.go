package bridge

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/backlog"
	"github.com/natstomp/natstomp/bridge/durable"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// defaultDurableCheckInterval is the default of Config.DurableCheckInterval.
const defaultDurableCheckInterval = 5 * time.Second

// newBacklogTrimmer returns the Trimmer that deletes the messages of the DURABLE_TOPICS stream.
func (b *Bridge) newBacklogTrimmer() *backlog.Trimmer {
	return backlog.New(backlog.Config{
		Stream: durableTopicsStreamName, Broker: b.cfg.Broker, Client: b.Streams, Logger: b.log, Warnings: b.Warnings, PublishTimeout: b.cfg.PublishTimeout,
		SweepInterval: b.cfg.DurableCheckInterval,
		IsOwnStream:   func(cfg *jetstream.StreamConfig) bool { return cfg.Metadata[createdByNatstompMetadataKey] != "" },
		Owner: func(info *jetstream.ConsumerInfo) string {
			if owner := info.Config.Metadata[share.OwnerMetadataKey]; owner != "" {
				return fmt.Sprintf("user %q", owner)
			}
			// Unrelated clients may share an unverified login, so count each such subscription separately.
			return fmt.Sprintf("subscription %.200q (NATS consumer %s)", info.Config.Metadata[durable.NameKey], info.Name)
		},
	})
}

func (b *Bridge) newDurableManager() *durable.Manager {
	return durable.New(durable.Config{
		Broker: b.cfg.Broker, Router: b.cfg.Router, Streams: b.Streams, Dispatch: b.Dispatch,
		TopicStreams: []string{durableTopicsStreamName, topicsStreamName}, StoreStream: storeStreamName,
		AfterDelete: func(streamName string) {
			if streamName == durableTopicsStreamName {
				b.storedTopics.schedulePruneSubjects()
			}
		},
	})
}

// WaitForStoreRoom must be called before a client sends a message of size bytes to a topic. sender identifies the user
// or the connection. If the topic is stored for durable subscriptions, see backlog.Trimmer.WaitForRoom for when the
// call blocks and fails.
func (b *Bridge) WaitForStoreRoom(route router.Route, sender string, size int) error {
	if t := b.storedTopics; t.subjectIndex.Load().findStream(route.Subject) == &t.durableTopicsStream {
		return t.trimmer.WaitForRoom(sender, size)
	}
	return nil
}

// ensureSubjects makes the DURABLE_TOPICS stream store the subjects that match a durable subscription's filters.
// filtersChanged is true if the subscription is new or its filters were updated. An unchanged subscription is checked
// too, because a node may have crashed between creating the subscription and adding its subjects.
func (t *storedTopics) ensureSubjects(filters []string, filtersChanged bool, owner string) error {
	index := t.subjectIndex.Load()
	if !filtersChanged && !slices.ContainsFunc(filters, func(filter string) bool { return index.findStream(filter) == nil }) {
		return nil
	}
	endTurn := t.subjectTurns.Wait(owner)
	defer endTurn()
	newFilters := slices.DeleteFunc(slices.Clone(filters), func(filter string) bool { return !t.isMissingFromIndex(filter) })
	err := t.updateSubjects(&t.durableTopicsStream, func(_ context.Context, currentSubjects []string) ([]string, error) {
		return extendSubjectsToCoverFilters(currentSubjects, filters), nil
	})
	if stream.HasErrorCode(err, stream.CodeSubjectOverlap) {
		return fmt.Errorf("%w: %w", ErrStreamOverlap, err)
	}
	if err == nil && len(newFilters) > 0 {
		// JetStream responds with a PubAck to every stored message that has a reply subject. natstomp cannot turn that
		// off for requests only, because a request looks like any publish that waits for its PubAck.
		t.b.log.Warn("topic stored for a durable subscription", "subjects", strings.Join(newFilters, " "),
			"advice", "native NATS requests on these subjects now get a storage confirmation instead of the reply; "+
				"if a service uses them, exclude its topics with destinations.durable_topics and delete their durable subscriptions")
	}
	return err
}

// PauseTrimming stops this node from deleting the messages of durable subscriptions until resume is called. It blocks
// until a running deletion has ended.
func (b *Bridge) PauseTrimming() (resume func()) { return b.storedTopics.trimmer.Pause() }

// watchDeletedDurables polls the DURABLE_TOPICS stream until the bridge stops. If a native client may have deleted a
// durable subscription, it stops storing the topics that are no longer needed. It also notices the topics that another
// node has added, because the announcement can be lost.
func (t *storedTopics) watchDeletedDurables() {
	for range stream.Ticks(t.b.Streams.Lifetime(), t.b.cfg.DurableCheckInterval) {
		previousInfo := t.lastDurableStreamInfo.Load()
		if previousInfo == nil && !t.b.cfg.Broker.IsShared() {
			continue // The stream does not exist yet.
		}
		ctx, cancel := t.b.Streams.WithTimeout(stream.APITimeout)
		// If the request fails, skip this poll without logging. The SENDs and subscriptions that use the stream report
		// such errors themselves.
		if info, err := t.durableTopicsStream.currentInfo(ctx); err == nil {
			t.lastDurableStreamInfo.Store(info)
			if slices.ContainsFunc(info.Config.Subjects, t.isMissingFromIndex) {
				t.refreshSubjectIndex()
			}
			wasConsumerDeleted := info.State.Consumers < cmp.Or(previousInfo, info).State.Consumers || info.State.Consumers == 0 && len(info.Config.Subjects) > 1
			if wasConsumerDeleted && info.Config.Metadata[createdByNatstompMetadataKey] != "" {
				t.schedulePruneSubjects()
			}
		}
		cancel()
	}
}

// isMissingFromIndex reports whether a SEND to a subject of the DURABLE_TOPICS stream would not wait for its PubAck.
func (t *storedTopics) isMissingFromIndex(subject string) bool {
	return subject != t.durableTopicsStream.permanentSubject && t.subjectIndex.Load().findStream(subject) == nil
}
