package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
)

// failureCheckInterval is how often AwaitFailure checks the embedded server.
const failureCheckInterval = 250 * time.Millisecond

// ErrStreamDamaged means that a stream has messages on disk, but that its settings cannot be read.
var ErrStreamDamaged = errors.New("the settings of the stream are damaged; put the original files back, " +
	"or start with --cluster-allow-damaged-data to recreate it with its messages")

// ReplaceDataAdvice tells an operator how to repair a cluster node whose data is damaged.
const ReplaceDataAdvice = "move the node's data directory aside and start the node with an empty one, " +
	"so that it copies the data from the other nodes"

// checkFiles looks for damaged files in the store directory, and sets b.DamagedFiles. For a cluster node with a damaged
// file it returns an error, because the node would lose the other nodes' good copies when it becomes a leader.
func (b *Broker) checkFiles(ctx context.Context, cluster config.Cluster, checkedBytes *atomic.Int64) (err error) {
	startedAt := time.Now()
	if b.DamagedFiles, err = nodestore.FindDamage(ctx, b.storeDir, cluster, checkedBytes); err != nil {
		return err
	}
	b.log.Debug("checked the data directory", "duration", time.Since(startedAt).String())
	if err := b.refuseDamagedSubscriptions(cluster); err != nil {
		return err
	}
	if !cluster.Enabled() || cluster.AllowDamagedData {
		return errors.Join(nodestore.ForgetLoss(b.storeDir), nodestore.RemoveFileList(b.storeDir))
	}
	if loss := nodestore.RecordedLoss(b.storeDir); loss != "" {
		return b.newDamageError(loss)
	}
	if len(b.DamagedFiles) == 0 {
		b.UncheckedGroups = nodestore.UncheckedGroups(b.storeDir)
		return nodestore.RemoveFileList(b.storeDir)
	}
	for _, d := range b.DamagedFiles[1:] {
		b.log.Error("found another damaged file", "text", d.String())
	}
	return b.newDamageError(b.DamagedFiles[0].String())
}

// checkLoaded adds the streams and durable subscriptions that the server of a single node has ignored to
// b.DamagedFiles.
func (b *Broker) checkLoaded(ctx context.Context, cluster config.Cluster) error {
	ctx, cancel := context.WithTimeout(ctx, ListTimeout)
	defer cancel()
	streams, err := b.listNames(ctx, "STREAM.NAMES", map[string]any{})
	if err != nil {
		return fmt.Errorf("listing streams: %w", err)
	}
	damage, err := nodestore.FindUnloaded(b.storeDir, streams, func(stream string) ([]string, error) { return b.ConsumerNames(ctx, stream) })
	b.DamagedFiles = append(b.DamagedFiles, damage...)
	for _, d := range damage {
		if !cluster.AllowDamagedData {
			b.unloadedStreams = append(b.unloadedStreams, d.Stream)
		}
	}
	return errors.Join(err, b.refuseDamagedSubscriptions(cluster))
}

// CheckRecreatable returns ErrStreamDamaged if the server has ignored the files of a stream at startup, unless
// cluster.allow_damaged_data is set. A new stream of that name would apply its own limits to the messages in them.
func (b *Broker) CheckRecreatable(stream string) error {
	if slices.Contains(b.unloadedStreams, stream) {
		return ErrStreamDamaged
	}
	return nil
}

// refuseDamagedSubscriptions returns an error that names each damaged durable subscription. A node that ran without
// such a subscription would delete its backlog, and would not store new messages for it.
func (b *Broker) refuseDamagedSubscriptions(cluster config.Cluster) (err error) {
	for _, d := range b.DamagedFiles {
		if d.HasSubscription && !cluster.AllowDamagedData {
			err = errors.Join(err, fmt.Errorf("%s; it holds a durable subscription, so put the original files back, or give up "+
				"the backlog by removing the directory and starting once with --cluster-allow-damaged-data", d))
		}
	}
	return err
}

func (b *Broker) newDamageError(damage string) error {
	return fmt.Errorf("%s; check that the other nodes are running, then %s (the directory is %s); "+
		"if no other node has a good copy, start with --cluster-allow-damaged-data", damage, ReplaceDataAdvice, b.storeDir)
}

// RecordComparison takes the result of comparing UncheckedGroups with the other nodes. If loss is not nil, the node
// fails. It also refuses to start again, because it could become a leader and skip messages after each restart.
func (b *Broker) RecordComparison(loss error) {
	if loss != nil {
		b.cluster.loss.Store(new(errors.Join(b.newDamageError(loss.Error()), nodestore.RecordLoss(b.storeDir, loss.Error()))))
	}
	b.cluster.wasCompared.Store(true)
}

// AwaitFailure waits until the embedded server has stopped storing messages in a way that only a restart can repair,
// or until a connection to NATS has closed for good. It returns the reason, or nil when ctx is done. Cancel ctx before
// the shutdown begins.
func (b *Broker) AwaitFailure(ctx context.Context) error {
	ticker := time.NewTicker(failureCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-b.DiskHangs():
			return context.Cause(b.diskFailed)
		case err := <-b.connClosed:
			if ctx.Err() == nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
		if err := b.checkFailure(); err != nil && ctx.Err() == nil {
			return err
		}
	}
}

// reportClosed tells AwaitFailure that nats.go has given up a connection, as it does after most errors from the server.
// It keeps reconnecting after an outage or a rejected login.
func (b *Broker) reportClosed(nc *nats.Conn) {
	select {
	case b.connClosed <- fmt.Errorf("the connection %s has closed and cannot reconnect (%w); restart the node",
		nc.Opts.Name, cmp.Or(nc.LastError(), nats.ErrConnectionClosed)):
	default: // Another connection has closed first.
	}
}

// checkFailure returns an error if the embedded server lacks messages, was removed from its cluster, has disabled
// JetStream, or has stopped a stream after a disk error. A single node has no other node to take over, so it keeps
// serving its other queues until a restart can help.
func (b *Broker) checkFailure() error {
	if b.IsExternal() {
		return nil
	}
	if b.serverLog.wasRemoved.Load() {
		return errors.Join(nodestore.ErrRemoved, nodestore.RecordRemoval(b.storeDir))
	}
	if b.IsCluster() && b.cluster.identity.failure.Load() != nil {
		return *b.cluster.identity.failure.Load()
	}
	if b.IsCluster() && b.cluster.loss.Load() != nil {
		return *b.cluster.loss.Load()
	}
	if failure := cmp.Or(b.findDiskFailure(), b.raftJournal.failure.Err()); failure != nil {
		if b.IsCluster() {
			return fmt.Errorf("the embedded NATS server has disabled JetStream storage after a disk error (%w); "+
				"free up space or repair the disk, then restart the node", failure)
		}
		isDiskBroken := b.syncError() != nil || errors.Is(failure, syscall.EIO)
		if !isDiskBroken && b.disk != nil && b.disk.checkFreeSpace() == nil {
			return fmt.Errorf("the embedded NATS server stopped a stream after a failed write (%w); "+
				"the disk has space, so restart the node", failure)
		}
	}
	if !b.srv.JetStreamEnabled() {
		return errors.New("the embedded NATS server has disabled JetStream, because the disk is full or not writable; " +
			"see the log for the cause, fix it, and restart the node")
	}
	return nil
}

// findDiskFailure returns the first error after which the server has given up a stream, a consumer or a Raft log. The
// server often replaces the error of a system call with a text of its own, and it also logs errors of stores that it is
// deleting. After such a log entry, findDiskFailure therefore asks the stores.
func (b *Broker) findDiskFailure() error {
	if b.serverLog.diskFailure.Load() == nil && b.serverLog.hasNewWriteError.Swap(false) {
		if err := natsfields.FindWriteError(b.srv); err != nil {
			b.serverLog.diskFailure.CompareAndSwap(nil, &err)
		}
	}
	if failure := b.serverLog.diskFailure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// isWriteError reports whether the server logs that it gives up a stream, a consumer or a Raft log.
func isWriteError(format string) bool {
	return strings.Contains(strings.ToLower(format), "critical write error")
}

// isDiskFailure is like isWriteError, but requires a failed system call. A missing file means that a deletion is
// running.
func isDiskFailure(format string, err error) bool {
	return isWriteError(format) && errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist)
}
