package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/stream"
)

// JetStream cannot rename a stream or change the subject of a message, so a migration rewrites the stream:
//
//  1. Seal the stream, so that it rejects the messages of native publishers.
//  2. Store its migrated snapshot in another stream, followed by a message that says what it is (stream_copy.go).
//  3. Delete the stream, and restore the snapshot without the stream's subjects.
//  4. Give the stream its subjects, and the format in its metadata.
//  5. Delete the copy.
//
// The copy is replicated and encrypted like any stream. Each step is on disk before the next begins. After a crash, any
// node continues: at step 5 if the stream has the new format, at step 3 if the copy has its last message, and otherwise
// at step 1.

// sealedMessageSize is the maximum size of a message in a sealed stream.
const sealedMessageSize = 1

// rewriter rewrites streams. No node may use them meanwhile.
type rewriter struct {
	*Node
	// checkExclusive returns an error if another node may have taken over.
	checkExclusive func() error
}

// rewrite replaces streams with their migrated forms. It takes each step for all of them, so that they wait for their
// replicas together.
func (r rewriter) rewrite(ctx context.Context, streams []dataformat.Stream, m *dataformat.Migration) error {
	err := stream.TryInParallel(ctx, maxParallelRequests, streams, func(ctx context.Context, s dataformat.Stream) error {
		s.Config.MaxMsgSize = sealedMessageSize
		err := r.replaceConfig(s.Config)
		if err == nil {
			err = r.saveCopy(ctx, &s, m.Stream(s.Config.Name))
		}
		if err != nil {
			return fmt.Errorf("copying stream %s: %w", s.Config.Name, err)
		}
		return nil
	})
	return errors.Join(err, r.finish(ctx)) // This also frees the room of an incomplete copy.
}

func (r rewriter) replaceConfig(cfg jetstream.StreamConfig) error {
	return r.streams.Retry(func(ctx context.Context) error {
		err := r.checkExclusive()
		if err == nil {
			_, err = r.cfg.Broker.JS.UpdateStream(ctx, cfg)
		}
		return err
	})
}

// finish takes the steps 3 to 5 for each complete copy, and deletes the incomplete ones.
func (r rewriter) finish(ctx context.Context) error {
	names, copies, err := r.findCopies()
	if err != nil || len(names) == 0 {
		return err
	}
	// The streams are restored one at a time; see restoration.restoreStreams.
	var restored []*streamCopy
	for _, c := range copies {
		isDone, err := r.hasCurrentFormat(c.Config.Name)
		if err == nil && !isDone {
			restored = append(restored, c)
			err = r.restoreCopy(ctx, c)
		}
		if err = cmp.Or(err, r.cfg.Broker.RenameStream(c.OldName, c.Config.Name)); err != nil {
			return fmt.Errorf("restoring stream %s from its copy in stream %s: %w", c.Config.Name, c.copyName, err)
		}
	}
	if err := r.waitUntilStored(ctx, restored); err != nil {
		return err
	}
	err = stream.TryInParallel(ctx, maxParallelRequests, restored, func(_ context.Context, c *streamCopy) error { return r.replaceConfig(c.Config) })
	if err != nil {
		return fmt.Errorf("giving a restored stream its subjects: %w", err)
	}
	return stream.TryInParallel(ctx, maxParallelRequests, names, func(_ context.Context, name string) error { return r.delete(name) })
}

// hasCurrentFormat reports whether a stream has passed step 4.
func (r rewriter) hasCurrentFormat(name string) (bool, error) {
	s, err := r.streams.FindStream(name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return false, nil
	}
	return err == nil && s.CachedInfo().Config.Metadata[dataformat.MetadataKey] == currentFormat.String(), err
}

// prepareDeletion waits until everything that was written so far is on disk. After an error, nothing may be deleted.
func (r rewriter) prepareDeletion() error {
	return errors.Join(r.cfg.Broker.Sync(), r.checkExclusive())
}

// delete deletes a stream if it exists, once everything that was written before is on disk.
func (r rewriter) delete(name string) error {
	err := r.streams.Retry(func(ctx context.Context) error {
		if err := r.prepareDeletion(); err != nil {
			return err
		}
		return r.cfg.Broker.JS.DeleteStream(ctx, name)
	})
	if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return fmt.Errorf("deleting stream %s: %w", name, err)
	}
	return nil
}

// restoreCopy takes step 3.
func (r rewriter) restoreCopy(ctx context.Context, c *streamCopy) error {
	incomplete := c.Config
	incomplete.Subjects = []string{internalSubjectPrefix + "restoring." + c.Config.Name}
	incomplete.MaxMsgSize = -1
	incomplete.RePublish = nil
	incomplete.Metadata = maps.Clone(c.Config.Metadata)
	delete(incomplete.Metadata, dataformat.MetadataKey)
	for _, name := range slices.Compact([]string{c.OldName, c.Config.Name}) {
		if err := r.checkIsCopied(name, incomplete.Subjects); err != nil {
			return err
		}
		if err := r.delete(name); err != nil {
			return err
		}
	}
	return r.writeSnapshot(ctx, incomplete, c.State, func(w io.Writer) error { return r.readCopy(w, c) })
}

// checkIsCopied returns an error if a stream may have messages that the copy lacks. An older version, which ignores the
// state of the migration, may have unsealed the stream or created it again.
func (r rewriter) checkIsCopied(name string, restoringSubjects []string) error {
	s, err := r.streams.FindStream(name)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		return err
	}
	info := s.CachedInfo()
	if info.State.Msgs == 0 || info.Config.MaxMsgSize == sealedMessageSize || slices.Equal(info.Config.Subjects, restoringSubjects) {
		return nil
	}
	return fmt.Errorf("the stream %s has been in use since the copy was made; consume its messages with a NATS client, and delete it", name)
}

// waitUntilStored waits until restored streams are on the disks of all their replicas.
func (r rewriter) waitUntilStored(ctx context.Context, restored []*streamCopy) error {
	if !slices.ContainsFunc(restored, func(c *streamCopy) bool { return c.Config.Replicas > 1 }) {
		return r.cfg.Broker.Sync()
	}
	if err := sleep(ctx, catchUpDelay); err != nil {
		return err
	}
	var totalBytes uint64
	for _, c := range restored {
		totalBytes += c.State.Bytes
		if err := r.waitForReplicas(ctx, &plannedStream{config: c.Config, state: c.State}); err != nil {
			return err
		}
	}
	return r.waitForNodesToCatchUp(ctx, replicationTimeout(totalBytes))
}
