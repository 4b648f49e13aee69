package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// maxListedConflicts limits the destinations that an error names.
const maxListedConflicts = 5

// existingStream is a stream on the server with the same name as a stream in the backup.
type existingStream struct {
	config jetstream.StreamConfig
	// content says what would be lost with the stream, such as "messages: 3". It is empty if nothing would.
	content string
}

// findExisting returns the stream that s would replace, or nil.
func (r *restoration) findExisting(s *plannedStream) (existing *existingStream, err error) {
	err = r.streams.Retry(func(ctx context.Context) error {
		handle, err := r.cfg.Broker.JS.Stream(ctx, s.config.Name)
		if err != nil {
			return err
		}
		filter := stream.DedupMarkerWildcard
		if s.kind == redoStream {
			filter = transaction.RecordSubjects
		}
		info, err := stream.FromLeader(handle.Info(ctx, jetstream.WithSubjectFilter(filter)))
		if err == nil {
			existing = &existingStream{config: info.Config, content: describeContent(s.kind, &info.State)}
		}
		return err
	})
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("looking up stream %s: %w", s.config.Name, err)
	case r.kindOf(&existing.config) != s.kind || r.queueChannel(&existing.config) != r.queueChannel(&s.config):
		return nil, refusef("the stream %s exists and stores other data than %s", s.config.Name, r.describe(&s.config))
	}
	return existing, nil
}

// describeContent describes the data that would be lost if the stream were replaced, or returns "" if there is none.
// For the redo stream, state.Subjects must count the redo records. For any other stream, it must count the
// deduplication markers, which are subtracted from the number of messages.
func describeContent(kind streamKind, state *jetstream.StreamState) string {
	var listedCount uint64
	for _, count := range state.Subjects {
		listedCount += count
	}
	switch {
	case kind == redoStream && listedCount > 0:
		return fmt.Sprintf("records: %d", listedCount)
	case kind != redoStream && state.Msgs > listedCount:
		return fmt.Sprintf("messages: %d", state.Msgs-listedCount)
	case kind == topicStream && state.Consumers > 0:
		return fmt.Sprintf("subscriptions: %d", state.Consumers)
	}
	return ""
}

// checkConflicts returns an error if the restore would delete data without permission.
func (r *restoration) checkConflicts(ctx context.Context) error {
	if err := r.checkDefaultHost(); err != nil {
		return err
	}
	var (
		mu        sync.Mutex
		conflicts []string // guarded by mu
	)
	err := stream.TryInParallel(ctx, maxParallelRequests, r.replaced, func(_ context.Context, s *plannedStream) error {
		existing, err := r.findExisting(s)
		if existing != nil && existing.content != "" && !r.options.Replace {
			mu.Lock()
			defer mu.Unlock()
			conflicts = append(conflicts, r.describe(&s.config)+" ("+existing.content+")")
		}
		if err != nil || !r.options.Replace {
			return err
		}
		return r.checkSubjectsAreFree(s)
	})
	if err != nil || len(conflicts) == 0 {
		return err
	}
	return conflictError(conflicts...)
}

// checkSubjectsAreFree returns an error if a subject of s belongs to a stream that the restore does not replace.
// JetStream would reject s only after the restore has deleted the existing queues.
func (r *restoration) checkSubjectsAreFree(s *plannedStream) error {
	for _, subject := range s.config.Subjects {
		names, err := r.streamsOfSubject(subject)
		if err != nil {
			return err
		}
		for _, name := range names {
			if !slices.ContainsFunc(r.planned, func(other *plannedStream) bool { return other.config.Name == name }) {
				return refusef("cannot restore %s, because the stream %s, which is not in the backup, stores the subject %.200q",
					r.describe(&s.config), name, subject)
			}
		}
	}
	return nil
}

// streamsOfSubject returns the names of the streams whose subjects overlap subject.
func (n *Node) streamsOfSubject(subject string) (names []string, err error) {
	err = n.streams.Retry(func(ctx context.Context) error {
		lister := n.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(subject))
		names = nil
		for name := range lister.Name() {
			names = append(names, name)
		}
		return lister.Err()
	})
	if err != nil {
		return nil, fmt.Errorf("looking up the streams of the subject %s: %w", subject, err)
	}
	return names, nil
}

func conflictError(conflicts ...string) error {
	if slices.Sort(conflicts); len(conflicts) > maxListedConflicts {
		conflicts = append(conflicts[:maxListedConflicts], fmt.Sprintf("and %d more", len(conflicts)-maxListedConflicts))
	}
	return refusef("the restore would overwrite %s; use --replace to allow that", strings.Join(conflicts, ", "))
}

// deleteExisting deletes the stream that s replaces, if there is one.
func (r *restoration) deleteExisting(s *plannedStream) error {
	existing, err := r.findExisting(s)
	if existing == nil {
		return err
	}
	if r.options.Replace {
		return r.deleteStream(s.config.Name)
	}
	// Native NATS clients are not paused. Make the stream reject their messages before its content is checked.
	closed := existing.config
	closed.MaxMsgSize = 1
	var current *existingStream
	if err = r.updateStream(closed); err == nil {
		current, err = r.findExisting(s)
	}
	if current != nil && current.content != "" {
		err = conflictError(r.describe(&s.config) + " (" + current.content + ")")
	}
	if err == nil {
		err = r.deleteStream(s.config.Name)
	}
	if err != nil {
		return errors.Join(err, r.updateStream(existing.config))
	}
	return nil
}

func (n *Node) updateStream(cfg jetstream.StreamConfig) error {
	return n.streams.Retry(func(ctx context.Context) error {
		_, err := n.cfg.Bridge.Locker.UpdateStream(ctx, cfg.Name, func(_ *jetstream.StreamInfo, current *jetstream.StreamConfig) error {
			*current = cfg
			return nil
		})
		return err
	})
}

// deleteStream deletes a stream if it exists.
func (n *Node) deleteStream(name string) error {
	if err := n.cfg.Broker.DeleteWatermark(name); err != nil {
		return err
	}
	err := n.streams.Retry(func(ctx context.Context) error { return n.cfg.Broker.JS.DeleteStream(ctx, name) })
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("deleting stream %s: %w", name, err)
	}
	return nil
}
