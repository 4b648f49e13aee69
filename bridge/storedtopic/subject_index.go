package storedtopic

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// subjectIndex maps stored subjects to their streams. An index must not be modified once it is in
// Manager.subjectIndex.
type subjectIndex struct {
	streamsByLiteralSubject map[string]*topicStream
	wildcardSubjects        []wildcardSubject
	hasMissingSubjects      bool // true if a configured topic is missing from the TOPICS stream's subjects
}

type wildcardSubject struct {
	pattern string
	stream  *topicStream
}

func (s *subjectIndex) add(subject string, storingStream *topicStream) {
	if strings.ContainsAny(subject, "*>") {
		s.wildcardSubjects = append(s.wildcardSubjects, wildcardSubject{subject, storingStream})
	} else {
		s.streamsByLiteralSubject[subject] = storingStream
	}
}

// findStream returns the stream that stores a subject, or nil. If the subject has wildcards, the stream must store all
// matching subjects. findStream is called for every SEND to a topic, so it must be fast.
func (s *subjectIndex) findStream(subject string) *topicStream {
	if s == nil {
		return nil
	}
	if storingStream := s.streamsByLiteralSubject[subject]; storingStream != nil {
		return storingStream
	}
	for i := range s.wildcardSubjects {
		if router.Covers(s.wildcardSubjects[i].pattern, subject) {
			return s.wildcardSubjects[i].stream
		}
	}
	return nil
}

// IsStored reports whether the messages of a topic's subject must be stored in a stream.
func (m *Manager) IsStored(subject string) bool {
	return m.subjectIndex.Load().findStream(subject) != nil
}

// WaitForIndex must be called before IsStored decides how a topic message is sent. In a cluster, it blocks while
// a majority has not recently confirmed this node's list of stored topics. Without it, a node that is cut off would
// confirm messages that a new durable subscription never gets. It returns stream.ErrTimeout after the publish timeout.
func (m *Manager) WaitForIndex() error {
	if a := m.indexAgreement; a != nil && !a.HasLease() {
		return m.waitForMajority(a.WaitForLease)
	}
	return nil
}

// waitForMajority calls a method of m.indexAgreement with the publish timeout.
func (m *Manager) waitForMajority(wait func(context.Context) error) error {
	ctx, cancel := m.cfg.Streams.WithTimeout(m.cfg.Streams.PublishTimeout())
	defer cancel()
	switch err := wait(ctx); {
	case err == nil:
		return nil
	case errors.Is(err, context.Canceled):
		return stream.ErrStopped
	}
	return fmt.Errorf("comparing the stored topics with the other nodes: %w", stream.ErrTimeout)
}

// newIndexAgreement returns the value of m.indexAgreement.
func (m *Manager) newIndexAgreement() *cluster.Agreement {
	b := m.cfg.Broker
	if !b.IsCluster() {
		return nil
	}
	return cluster.NewAgreement(cluster.AgreementConfig{
		Conn: b.SystemConn, Subject: indexAgreementSubject, Members: b.Members, OnMismatch: m.scheduleIndexRefresh,
	})
}

// reloadSubjectIndex rebuilds the index of stored subjects from the TOPICS and DURABLE_TOPICS streams. A pending SEND
// on a subject that is no longer stored would never get a PubAck, so reloadSubjectIndex makes such SENDs stop waiting
// for it.
func (m *Manager) reloadSubjectIndex() error {
	m.indexReloadSemaphore <- struct{}{}
	defer func() { <-m.indexReloadSemaphore }()
	// Clear the flag before reading the subjects, so that any later change of the subjects schedules another reload.
	m.isIndexRefreshPending.Store(false)
	index, subjectsByStream := &subjectIndex{streamsByLiteralSubject: map[string]*topicStream{}}, map[string][]string{topicsStreamName: nil, durableTopicsStreamName: nil}
	digest := sha256.New()
	for _, s := range []*topicStream{m.configuredTopicsStream, m.durableTopicsStream} {
		var info *jetstream.StreamInfo
		err := m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
			info, err = s.currentInfo(ctx)
			return err
		})
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			continue
		}
		if err != nil {
			return err
		}
		if s == m.durableTopicsStream {
			m.lastDurableStreamInfo.CompareAndSwap(nil, info)
		}
		subjectsByStream[s.name] = info.Config.Subjects
		digest.Write(fmt.Append(nil, s.name, subjectsRevision(info), info.Config.Subjects))
		for _, subject := range info.Config.Subjects {
			if subject != s.permanentSubject {
				index.add(subject, s)
			}
		}
	}
	if configuredSubjects := m.configuredSubjects.Load(); configuredSubjects != nil {
		for _, subject := range *configuredSubjects {
			// Treat a configured topic as stored even if the stream currently lacks its subject. Otherwise a SEND to
			// the topic would not wait for a PubAck, and would get a RECEIPT although its message was not stored.
			if !router.AnyCovers(subjectsByStream[topicsStreamName], subject) {
				subjectsByStream[topicsStreamName], index.hasMissingSubjects = append(subjectsByStream[topicsStreamName], subject), true
				index.add(subject, m.configuredTopicsStream)
			}
		}
	}
	m.subjectIndex.Store(index)
	if m.indexAgreement != nil {
		m.indexAgreement.SetDigest(hex.EncodeToString(digest.Sum(nil)))
	}
	for _, st := range m.cfg.Streams.KnownStreams() {
		if subjects, isTopicStream := subjectsByStream[st.Name]; isTopicStream {
			st.SetSubjects(subjects)
		}
	}
	return nil
}

// scheduleIndexRefresh runs RefreshIndex in the background, unless a run is already pending.
func (m *Manager) scheduleIndexRefresh() {
	if m.isIndexRefreshPending.CompareAndSwap(false, true) {
		m.cfg.Streams.StartGoroutine(m.RefreshIndex)
	}
}

// RefreshIndex reloads the index of stored subjects. It is meant for background goroutines, so it logs errors
// instead of returning them. After an error, the next change of subjects, reconnect or SEND reloads the index again.
func (m *Manager) RefreshIndex() {
	err := m.reloadSubjectIndex()
	// If the stream of configured topics was deleted, recreate it without waiting for a SEND. Otherwise the messages of
	// native publishers would not be stored.
	if err == nil && m.subjectIndex.Load().hasMissingSubjects {
		var st *stream.Stream
		if st, err = m.configuredTopicsStream.open(); err == nil {
			err = m.cfg.Streams.Retry(st.EnsureExists)
		}
	}
	if m.storeStream.lastInfo.Load() != nil {
		ctx, cancel := m.cfg.Streams.WithTimeout(stream.APITimeout)
		defer cancel()
		_, _ = m.storeStream.currentInfo(ctx) // Another node may have held it. After a failure, a poll finds that out.
	}
	if err != nil {
		m.cfg.Logger.Debug("failed to refresh the list of stored topics", "err", err)
	}
}
