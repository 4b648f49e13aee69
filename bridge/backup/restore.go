package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
)

const (
	// codeStreamExists is JetStream's error for the restore of a stream that exists.
	codeStreamExists = 10130
	// catchUpDelay is the time that replicas get to ask for the messages of a restored stream. Until they have asked,
	// JetStream reports them as current.
	catchUpDelay = time.Second
	// minReplicationTimeout and minReplicationBytesPerSecond limit how long a restore waits for the replicas.
	minReplicationTimeout, minReplicationBytesPerSecond = time.Minute, 1 << 20
)

// RestoreOptions are the choices of the operator who restores a backup.
type RestoreOptions struct {
	// Replace allows the restore to overwrite messages and durable subscriptions.
	Replace bool
	// DataFormat is the format of the streams in a backup that does not state it. It is 0 if the content must show it,
	// and at most dataformat.LastUnnumbered.
	DataFormat int
}

// restoration is a restore that is running.
type restoration struct {
	*Node
	file    *file
	options RestoreOptions
	planned []*plannedStream // sorted by kind
	// replaced lists the streams that the restore overwrites or deletes: those in planned, and the redo stream even if
	// the backup has none. The old redo stream must be deleted, because its records and deduplication IDs belong to
	// transactions that the restored queues do not contain.
	replaced []*plannedStream
	summary  Summary
	// These are the settings of the server that made the backup.
	savedQueueSettings func(channel string) queue.Settings
	savedStore         config.Store
}

// Restore reads a backup from source and restores it for all nodes. It first copies the backup to a temporary file, in
// the store directory if there is one. Once the backup has passed all checks, the restore no longer depends on ctx.
// Clients are disconnected and refused until it ends. Streams that are not in the backup stay as they are, except for
// the redo stream.
//
// A stream that has messages or durable subscriptions is overwritten only with options.Replace. Otherwise the error
// matches ErrRefused. Restore also returns ErrRefused if the backup needs different server settings. A damaged backup
// gives ErrInvalid. After any error, the streams that were restored so far are deleted.
func (n *Node) Restore(ctx context.Context, source io.Reader, options RestoreOptions) (Summary, error) {
	ctx, end, err := n.begin(ctx)
	if err != nil {
		return Summary{}, err
	}
	defer end()
	if n.cfg.Broker.DataFormat() != currentFormat {
		return Summary{}, refusef("%v; finish the upgrade of all nodes first", broker.ErrMigrationPending)
	}
	f, err := n.receiveFile(source)
	if err != nil {
		return Summary{}, err
	}
	defer f.close()
	r := &restoration{Node: n, file: f, options: options}
	if err := r.plan(ctx); err != nil {
		return Summary{}, err
	}
	if err := n.checkAllNodesRunning(ctx); err != nil {
		return Summary{}, err
	}
	if err := r.checkConflicts(ctx); err != nil {
		return Summary{}, err
	}
	// A load balancer may cut the caller off as soon as this node is not ready.
	if err := n.whilePaused(n.lifetime, r.restoreOrUndo); err != nil {
		return Summary{}, err
	}
	return r.summary, nil
}

func (r *restoration) restoreOrUndo(ctx context.Context) error {
	// Clients may have sent messages until they were disconnected.
	if err := r.checkConflicts(ctx); err != nil {
		return err
	}
	err := r.restoreStreams(ctx)
	if err == nil {
		err = r.activateStreams(ctx)
	}
	if err == nil {
		err = r.restoreDefaultHost()
	}
	if err == nil {
		return nil
	}
	undoErr := stream.TryInParallel(r.streams.Lifetime(), maxParallelRequests, r.planned, func(_ context.Context, s *plannedStream) error {
		if !s.isStarted {
			return nil
		}
		// The next stream of this name can inherit the messages; see TestRecreatedStreamInheritsMessages.
		_ = r.streams.Retry(func(ctx context.Context) error { // The deletion reports what is wrong.
			return r.cfg.Broker.CallAPI(ctx, "STREAM.PURGE."+s.config.Name, map[string]any{}, &broker.APIResponse{})
		})
		return r.deleteStream(s.config.Name)
	})
	if undoErr != nil {
		return fmt.Errorf("%w; a part of the backup remains, so repeat the restore with --replace (%w)", err, undoErr)
	}
	return err
}

func (r *restoration) restoreStreams(ctx context.Context) error {
	queues, others := r.planned[:r.summary.Queues], r.planned[r.summary.Queues:]
	// These streams are deleted first. A topic may have moved to a different stream since the backup was made. Also,
	// recovery must not apply an old redo record to a restored queue.
	err := stream.TryInParallel(ctx, maxParallelRequests, r.replaced[len(queues):], func(_ context.Context, s *plannedStream) error {
		return r.deleteExisting(s)
	})
	// The streams are restored one at a time. At the start of a restore, nats-server 2.15 reads its list of streams
	// without a lock, and can crash if another stream is created or deleted at that moment. No test can time that.
	for i := 0; i < len(queues) && err == nil; i++ {
		if err = r.deleteExisting(queues[i]); err == nil {
			err = r.restoreStream(ctx, queues[i])
		}
	}
	for i := 0; i < len(others) && err == nil; i++ {
		err = r.restoreStream(ctx, others[i])
	}
	return err
}

func (r *restoration) restoreStream(ctx context.Context, s *plannedStream) error {
	for attempt := 1; ; attempt++ {
		err := r.writeSnapshot(ctx, s.config, s.state, func(w io.Writer) error {
			return r.file.readStream(&s.saved, s.migration, func(in *snapshotReader) error { return r.copySnapshot(w, s, in) })
		})
		if stream.HasErrorCode(err, codeStreamExists) && attempt == 1 {
			// A node that has just started, or the host application, has created the stream again.
			if err = r.deleteExisting(s); err == nil {
				continue
			}
			return err
		}
		s.isStarted = !stream.HasErrorCode(err, codeStreamExists)
		if err == nil {
			return nil
		}
		canRetry := s.isStarted && s.config.Replicas > 1 && attempt < maxAttempts && !errors.Is(err, broker.ErrDenied)
		if !canRetry || r.deleteStream(s.config.Name) != nil || sleep(ctx, retryDelay) != nil {
			return fmt.Errorf("restoring %s: %w", r.describe(&s.config), err)
		}
		r.cfg.Logger.Info("failed to restore a stream; trying again", "stream", s.config.Name, "err", err)
	}
}

// activateStreams waits until the restored streams are replicated, and prepares them for their subscribers.
func (r *restoration) activateStreams(ctx context.Context) error {
	if r.cfg.Broker.Replicas() > 1 {
		if err := sleep(ctx, catchUpDelay); err != nil {
			return err
		}
	}
	err := stream.TryInParallel(ctx, maxParallelRequests, r.planned, func(ctx context.Context, s *plannedStream) error {
		if err := r.waitForReplicas(ctx, s); err != nil || s.kind != topicStream {
			return err
		}
		for _, c := range s.expiringConsumers {
			if !r.cfg.Broker.IsShared() { // A missing record matters only after a crash during the expiry.
				_ = nodestore.RecordDeletion(r.cfg.Broker.StoreDir(), s.config.Name, c.name, nodestore.Expiring, c.inactiveThreshold)
			}
		}
		// A node may have removed subjects as unused, because the stream's consumers appear later than the stream.
		if err := r.updateStream(s.config); err != nil {
			return fmt.Errorf("updating stream %s: %w", s.config.Name, err)
		}
		return r.cfg.Bridge.StoredTopics.RequeueUnacked(ctx, s.config.Name)
	})
	if err != nil {
		return err
	}
	var totalBytes uint64
	for _, s := range r.planned {
		totalBytes += s.state.Bytes
	}
	if err := r.waitForNodesToCatchUp(ctx, replicationTimeout(totalBytes)); err != nil {
		return err
	}
	return r.createQueueConsumers(ctx)
}

func replicationTimeout(bytes uint64) time.Duration {
	return minReplicationTimeout + time.Duration(bytes/minReplicationBytesPerSecond)*time.Second
}

// createQueueConsumers gives each restored queue its consumer, which is not part of a backup.
func (r *restoration) createQueueConsumers(ctx context.Context) error {
	// Known queues do not need room within limits.queues, so none of them is evicted for another.
	if err := r.cfg.Bridge.DiscoverStreams(ctx); err != nil {
		return err
	}
	return stream.TryInParallel(ctx, maxParallelRequests, r.planned[:r.summary.Queues], func(_ context.Context, s *plannedStream) error {
		route, err := r.cfg.Router.ParseQueueName(r.queueChannel(&s.config))
		if err != nil {
			return err
		}
		return r.cfg.Bridge.Queues.Ensure(route, "")
	})
}

func (n *Node) waitForReplicas(ctx context.Context, s *plannedStream) error {
	deadline := time.Now().Add(replicationTimeout(s.state.Bytes))
	for err := n.checkReplicated(ctx, s); err != nil; err = n.checkReplicated(ctx, s) {
		if time.Now().After(deadline) || sleep(ctx, 5*pollInterval) != nil {
			return fmt.Errorf("waiting for the replicas of %s: %w", n.describe(&s.config), err)
		}
	}
	return nil
}

// checkReplicated returns nil if a stream and its consumers have leaders, and their running replicas are current.
func (n *Node) checkReplicated(ctx context.Context, s *plannedStream) error {
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	handle, err := n.cfg.Broker.JS.Stream(ctx, s.config.Name)
	if err != nil {
		return err
	}
	if info := handle.CachedInfo(); !isCurrent(info.Cluster) || info.State.LastSeq < s.state.LastSeq {
		return errors.New("a replica is not current")
	}
	if s.state.Consumers == 0 {
		return nil
	}
	missingCount, consumers := s.state.Consumers-len(s.expiringConsumers), handle.ListConsumers(ctx)
	for info := range consumers.Info() {
		if info.Config.Durable != "" && info.Config.InactiveThreshold == 0 && isCurrent(info.Cluster) {
			missingCount--
		}
	}
	if consumers.Err() == nil && missingCount > 0 {
		return fmt.Errorf("%d durable subscriptions are not ready", missingCount)
	}
	return consumers.Err()
}

func isCurrent(cluster *jetstream.ClusterInfo) bool {
	if cluster == nil || len(cluster.Replicas) == 0 {
		return true
	}
	return cluster.Leader != "" && !slices.ContainsFunc(cluster.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current && !p.Offline })
}
