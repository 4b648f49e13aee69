package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// maxBatchStreams and maxBatchBytes limit the streams that are rewritten together. A larger stream is rewritten alone.
const maxBatchStreams, maxBatchBytes = 32, 16 << 20

// describeStreams returns the streams that hold natstomp's data, with the redo stream first, and the names of those
// that are offline. It lists the subjects of their messages only if withSubjects is true.
func (n *Node) describeStreams(ctx context.Context, withSubjects bool) (streams []dataformat.Stream, offline []string, err error) {
	list, err := n.cfg.Broker.ListStreams(ctx, "")
	if err != nil {
		return nil, nil, err
	}
	boundStreams := n.cfg.Router.BoundTopicStreams()
	offline = slices.DeleteFunc(list.Offline, func(name string) bool { return !hasOwnName(name) && !slices.Contains(boundStreams, name) })
	for _, info := range list.Streams {
		s, kind := dataformat.Stream{Config: info.Config, Bytes: info.State.Bytes}, n.kindOfAnyFormat(&info.Config)
		s.IsForeign = kind == foreignStream
		if s.IsForeign && !slices.Contains(boundStreams, info.Config.Name) {
			continue
		}
		if info.State.Consumers > 0 && (kind == topicStream || s.IsForeign) {
			if s.Consumers, err = n.listConsumers(ctx, info.Config.Name); err != nil {
				return nil, nil, err
			}
		}
		if withSubjects && (kind == topicStream || kind == sessionStream || dataformat.MayChange(queue.ChannelOfStream(&info.Config))) {
			counts, err := n.cfg.Broker.AllSubjects(ctx, info.Config.Name)
			if err != nil {
				return nil, nil, fmt.Errorf("listing the subjects of stream %s: %w", info.Config.Name, err)
			}
			maps.DeleteFunc(counts, func(subject string, _ uint64) bool { return !dataformat.MayChange(subject) })
			s.Subjects = slices.Sorted(maps.Keys(counts))
		}
		if kind == redoStream {
			streams = slices.Insert(streams, 0, s)
		} else {
			streams = append(streams, s)
		}
	}
	return streams, offline, nil
}

// checkNoneOffline returns an error for which stream.IsUnavailable is true, unless offline is empty.
func checkNoneOffline(offline []string) error {
	if len(offline) > 0 {
		return fmt.Errorf("%w: the stream %s is offline", stream.ErrTimeout, offline[0])
	}
	return nil
}

// kindOfAnyFormat is like kindOf, but also knows a queue whose stream has the name of an older format.
func (n *Node) kindOfAnyFormat(cfg *jetstream.StreamConfig) streamKind {
	if strings.HasPrefix(cfg.Name, queue.StreamPrefix) && slices.Contains(cfg.Subjects, stream.DedupMarkerSubject(cfg.Name, ">")) {
		return queueStream
	}
	return n.kindOf(cfg)
}

// listConsumers returns the settings of a stream's durable consumers. It fails if a durable subscription is offline.
func (n *Node) listConsumers(ctx context.Context, streamName string) (configs []*server.ConsumerConfig, err error) {
	consumers, err := n.readConsumers(ctx, streamName, isDurableConsumer, isSubscriptionName)
	for _, c := range consumers {
		configs = append(configs, c.ConsumerConfig)
	}
	return configs, err
}

// planMigration returns the migration from a format, and the streams that it changes.
func (n *Node) planMigration(ctx context.Context, from int) (m *dataformat.Migration, changed []dataformat.Stream, err error) {
	streams, offline, err := n.describeStreams(ctx, true)
	if err = cmp.Or(err, checkNoneOffline(offline)); err != nil {
		return nil, nil, err
	}
	if m, err = dataformat.NewMigration(from, n.cfg.Router, streams); err != nil {
		return nil, nil, err
	}
	for _, s := range streams {
		isChanged := m.Stream(s.Config.Name).IsNeeded || !s.IsForeign && s.Config.MaxMsgSize == sealedMessageSize
		if !isChanged && s.Config.Name == transaction.StreamName {
			if isChanged, err = n.changesRecords(ctx, m.Stream(s.Config.Name)); err != nil {
				return nil, nil, fmt.Errorf("reading the unfinished transactions: %w", err)
			}
		}
		if isChanged {
			changed = append(changed, s)
		}
	}
	return m, changed, nil
}

// changesRecords reports whether m changes a redo record.
func (n *Node) changesRecords(ctx context.Context, m *dataformat.StreamMigration) (isChanged bool, err error) {
	records := func(yield func(*archive.Header, []byte) bool) {
		err = n.streams.ScanWhile(ctx, transaction.StreamName, transaction.RecordSubjects, 1, func(m *nats.Msg, _ uint64) bool {
			return yield(&archive.Header{Name: m.Subject}, m.Data)
		})
	}
	isChanged = m.ChangesRecords(records)
	return isChanged, err
}

// migrateStreams migrates all streams from a format. It continues a migration that was interrupted.
func (r rewriter) migrateStreams(ctx context.Context, from int) error {
	if err := r.finish(ctx); err != nil {
		return err
	}
	m, changed, err := r.planMigration(ctx, from)
	if err != nil {
		return err
	}
	r.cfg.Logger.Info("migrating the stored data", "from", from, "to", dataformat.Current, "changed_streams", len(changed))
	if len(changed) == 0 {
		return nil // The first sync of all streams would slow down the start.
	}
	var doneCount atomic.Int64
	defer broker.LogProgress(r.cfg.Logger, "migrating streams", "streams", &doneCount)()
	for len(changed) > 0 {
		var batch []dataformat.Stream
		if batch, changed, err = r.nextBatch(changed, m); err != nil {
			return err
		}
		if first := &batch[0]; first.IsForeign {
			err = r.renameConsumers(ctx, first.Config.Name, m.Stream(first.Config.Name))
		} else {
			err = r.rewrite(ctx, batch, m)
		}
		if err != nil {
			return err
		}
		doneCount.Add(int64(len(batch)))
	}
	return r.cfg.Broker.Sync()
}

// nextBatch returns at least one of the streams, to be migrated together, and the others.
func (r rewriter) nextBatch(streams []dataformat.Stream, m *dataformat.Migration) (batch, rest []dataformat.Stream, err error) {
	var batchBytes uint64
	for i, s := range streams {
		// The redo records need the old names of all other streams, and an operator's stream is not rewritten.
		mustBeAlone := s.IsForeign || s.Config.Name == transaction.StreamName
		if len(batch) > 0 && (mustBeAlone || len(batch) == maxBatchStreams || batchBytes+s.Bytes > maxBatchBytes) {
			return batch, append(rest, streams[i:]...), nil
		}
		if mustBeAlone {
			return streams[i : i+1], append(rest, streams[i+1:]...), nil
		}
		// The new subject of one stream can be the old subject of another, which must then go first.
		if err = r.checkIsFree(&s.Config, m, nil); err != nil {
			rest = append(rest, s)
			continue
		}
		batch = append(batch, s)
		batchBytes += s.Bytes
	}
	if len(batch) == 0 {
		return nil, nil, err
	}
	return batch, rest, nil
}

// renameConsumers migrates the durable subscriptions in an operator's stream, which natstomp must not rewrite. Each
// continues at its oldest unacked message.
func (r rewriter) renameConsumers(ctx context.Context, streamName string, m *dataformat.StreamMigration) error {
	isSubscription := func(cfg *server.ConsumerConfig) bool { return isSubscriptionName(cfg.Durable) }
	consumers, err := r.readConsumers(ctx, streamName, isSubscription, isSubscriptionName)
	if err != nil {
		return err
	}
	deleteConsumer := func(ctx context.Context, name string) error {
		err := r.prepareDeletion()
		if err == nil {
			err = r.cfg.Broker.JS.DeleteConsumer(ctx, streamName, name)
		}
		if errors.Is(err, jetstream.ErrConsumerNotFound) {
			return nil
		}
		return err
	}
	for _, old := range consumers {
		cfg, isKept := m.Consumer(old.ConsumerConfig)
		if !isKept || cfg.Durable == old.Durable {
			continue
		}
		cfg.DeliverPolicy, cfg.OptStartSeq, cfg.OptStartTime = server.DeliverByStartSequence, old.AckFloor.Stream+1, nil
		err := r.streams.Retry(func(ctx context.Context) error {
			if err := deleteConsumer(ctx, cfg.Durable); err != nil {
				return err
			}
			request := map[string]any{"stream_name": streamName, "config": cfg}
			return r.cfg.Broker.CallAPI(ctx, "CONSUMER.CREATE."+streamName+"."+cfg.Durable, request, &broker.APIResponse{})
		})
		if err == nil {
			err = r.streams.Retry(func(ctx context.Context) error { return deleteConsumer(ctx, old.Durable) })
		}
		if err != nil {
			return fmt.Errorf("renaming consumer %s of stream %s: %w", old.Durable, streamName, err)
		}
	}
	return nil
}

// MigrateDirectory migrates the data of a single node, unless it has the current format. Call it before the Bridge
// starts. After an error or a crash, the next call continues.
func (n *Node) MigrateDirectory(ctx context.Context) error {
	state := n.cfg.Broker.DataFormat()
	if state.Format == dataformat.Current {
		return nil
	}
	r := rewriter{Node: n, checkExclusive: ctx.Err}
	if err := r.migrateStreams(ctx, state.Format); err != nil {
		return fmt.Errorf("migrating the data directory from format %d to %d: %w; no message is lost, and the next start continues",
			state.Format, dataformat.Current, err)
	}
	return n.cfg.Broker.SetDataFormat(dataformat.State{Format: dataformat.Current})
}
