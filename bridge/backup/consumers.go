package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
)

// consumerState is a consumer with its position, as a snapshot holds it.
type consumerState = server.SnapshotConsumerState

// updateConsumers reads the durable subscriptions of a topic stream in the last pass. It reads the consumers of native
// clients before that, because the hold does not apply to them, and one on a server that is down would extend it.
func (c *creation) updateConsumers(ctx context.Context, p pass, t *trackedStream, info *jetstream.StreamInfo) (err error) {
	switch {
	case p.isLast:
		t.subscriptions, err = c.readSubscriptions(ctx, info)
	case !t.hasReadNativeConsumers:
		isNative := func(name string) bool { return !isSubscriptionName(name) }
		t.nativeConsumers, err = c.readNamedConsumers(ctx, info.Config.Name, isNative, isDurablePullConsumer, isSubscriptionName)
		t.hasReadNativeConsumers = err == nil
	}
	return err
}

// readSubscriptions returns the durable subscriptions of a topic stream. On a single server, it first tries to take
// them from the start of a snapshot, because only that records each unacked message.
func (n *Node) readSubscriptions(ctx context.Context, info *jetstream.StreamInfo) (consumers []consumerState, err error) {
	isClustered := info.Cluster != nil && info.Cluster.Name != ""
	if !isClustered && info.State.Consumers > 0 {
		_, err = n.readSnapshot(ctx, info.Config.Name, true, func(r io.Reader) error {
			snapshot, err := newSnapshotReader(r, nil)
			if err != nil {
				return err
			}
			consumers = slices.Collect(snapshot.consumers())
			return snapshot.err
		})
		if err == nil {
			return slices.DeleteFunc(consumers, func(c consumerState) bool { return !isSubscriptionName(c.Durable) }), nil
		}
	}
	return n.readNamedConsumers(ctx, info.Config.Name, isSubscriptionName, isDurablePullConsumer, isSubscriptionName)
}

// readConsumers returns the consumers of a stream for which isWanted is true. Each is positioned before its oldest
// unacked message. Call it before the snapshot of the messages, so that no position is ahead of the snapshot. It fails
// if it cannot read a consumer for whose name isRequired is true, and leaves out any other such consumer.
//
// JetStream can include the consumers in a snapshot, but the snapshot then fails if a consumer is deleted meanwhile or
// is on a server that is down. Ordinary replays by clients can cause both failures.
func (n *Node) readConsumers(ctx context.Context, streamName string, isWanted func(*server.ConsumerConfig) bool, isRequired func(name string) bool) (consumers []server.SnapshotConsumerState, err error) {
	return n.readNamedConsumers(ctx, streamName, func(string) bool { return true }, isWanted, isRequired)
}

// readNamedConsumers is like readConsumers, but asks only for the consumers for whose name isAsked is true.
func (n *Node) readNamedConsumers(ctx context.Context, streamName string, isAsked func(name string) bool,
	isWanted func(*server.ConsumerConfig) bool, isRequired func(name string) bool,
) (consumers []consumerState, err error) {
	names, err := n.listNames("CONSUMER.NAMES." + streamName)
	if err != nil {
		return nil, fmt.Errorf("listing the consumers: %w", err)
	}
	names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, stream.OrderedConsumerPrefix) || !isAsked(name)
	})
	var findDoubt storedtopic.DoubtFinder
	err = n.streams.Retry(func(ctx context.Context) (err error) {
		findDoubt, err = n.cfg.Bridge.StoredTopics.LoadDoubts(ctx, streamName, names)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("reading the checkpoints of the subscriptions: %w", err)
	}
	// A server that is starting may report that an existing consumer was not found, so ask several times.
	for attempt := 1; ; attempt++ {
		var (
			mu           sync.Mutex // guards consumers and missingNames
			missingNames []string
		)
		err := stream.TryInParallel(ctx, maxParallelRequests, names, func(_ context.Context, name string) error {
			c, err := n.readConsumer(streamName, name, findDoubt)
			if err != nil && !errors.Is(err, jetstream.ErrConsumerNotFound) {
				if isRequired(name) {
					return fmt.Errorf("reading consumer %s: %w", name, err)
				}
				n.cfg.Logger.Warn("leaving out an unavailable NATS consumer that is not a durable subscription",
					"stream", streamName, "consumer", name, "err", err)
				return nil
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				missingNames = append(missingNames, name)
			} else if isWanted(c.ConsumerConfig) {
				consumers = append(consumers, c)
			}
			return nil
		})
		if names = missingNames; err != nil || len(names) == 0 {
			return consumers, err
		}
		if attempt == maxAttempts {
			return consumers, n.checkAreDeleted(streamName, names, isRequired)
		}
		if err := sleep(ctx, retryDelay); err != nil {
			return nil, err
		}
	}
}

// checkAreDeleted returns an error if a stream still lists a required one of the consumers that were not found.
func (n *Node) checkAreDeleted(streamName string, missingNames []string, isRequired func(name string) bool) error {
	names, err := n.listNames("CONSUMER.NAMES." + streamName)
	for _, name := range missingNames {
		if isRequired(name) && slices.Contains(names, name) {
			return fmt.Errorf("%w: the consumer %s of stream %s is unavailable", stream.ErrTimeout, name, streamName)
		}
	}
	return err
}

// isSubscriptionName reports whether a consumer is a durable subscription.
func isSubscriptionName(name string) bool { return strings.HasPrefix(name, storedtopic.ConsumerPrefix) }

func (n *Node) readConsumer(streamName, name string, findDoubt storedtopic.DoubtFinder) (server.SnapshotConsumerState, error) {
	var info struct {
		broker.APIResponse
		server.ConsumerInfo
	}
	err := n.streams.Retry(func(ctx context.Context) error {
		return n.cfg.Broker.CallAPI(ctx, "CONSUMER.INFO."+streamName+"."+name, map[string]any{}, &info)
	})
	if err != nil {
		return server.SnapshotConsumerState{}, err
	}
	clientInfo := &jetstream.ConsumerInfo{}
	data, _ := json.Marshal(info.ConsumerInfo) // It has been decoded from JSON.
	if err := json.Unmarshal(data, clientInfo); err != nil {
		return server.SnapshotConsumerState{}, err
	}
	// JetStream does not say which of the messages after the ack floor are acked.
	position := server.SequencePair{Consumer: info.AckFloor.Consumer, Stream: stream.AckFloor(clientInfo)}
	if floor, isInDoubt := findDoubt(clientInfo); isInDoubt {
		position.Stream = min(position.Stream, floor)
	}
	position.Stream = storedtopic.DurableAckFloor(position.Stream, info.Config.Metadata)
	maps.DeleteFunc(info.Config.Metadata, isServerMetadata)
	return server.SnapshotConsumerState{ConsumerConfig: info.Config, ConsumerState: &server.ConsumerState{Delivered: position, AckFloor: position}}, nil
}

// isDurablePullConsumer reports whether a consumer belongs in a backup and in a restore. A push consumer would make
// NATS publish on a subject that the file chooses.
func isDurablePullConsumer(cfg *server.ConsumerConfig) bool {
	return isDurableConsumer(cfg) && cfg.DeliverSubject == ""
}

func isDurableConsumer(cfg *server.ConsumerConfig) bool { return cfg.Durable != "" && !cfg.Direct }

// isServerMetadata reports whether NATS has added an entry to the metadata of a stream or consumer.
func isServerMetadata(key, _ string) bool { return strings.HasPrefix(key, "_nats.") }
