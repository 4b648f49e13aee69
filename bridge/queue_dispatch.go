package bridge

import (
	"cmp"
	"context"
	"errors"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/dispatch"
	"github.com/natstomp/natstomp/bridge/stream"
)

// The defaults of QueueConfig.DispatchWindow and QueueConfig.DispatchBytes.
const defaultDispatchWindow, defaultDispatchBytes = 10_000, 128 << 20

// ErrNotDispatchable means that a subscription needs a dispatcher, but its destination is bound to a consumer that
// limits the number of deliveries.
var ErrNotDispatchable = errors.New("selectors, priorities and exclusive consumers need a consumer without max_deliver")

func (b *Bridge) newDispatchNode() *dispatch.Node {
	return dispatch.New(dispatch.Config{
		Name: b.cfg.NodeName, Broker: b.cfg.Broker, Logger: b.log, Scheduler: b.cfg.Scheduler, Defaults: b.cfg.MessageDefaults, Nack: b.Streams.NackForDispatcher,
		Window: cmp.Or(b.cfg.Queues.DispatchWindow, defaultDispatchWindow), MaxBytes: cmp.Or(b.cfg.Queues.DispatchBytes, defaultDispatchBytes),
		AcquireLease: func(ctx context.Context, name string) (dispatch.Lease, error) { return b.locker.TryLease(ctx, name) },
		Scan: func(ctx context.Context, streamName string, filters []string, firstSeq, lastSeq uint64, limit int, handle func(*nats.Msg, uint64)) error {
			return stream.Scan(ctx, b.cfg.Broker, streamName, filters, firstSeq, lastSeq, limit, handle)
		},
	})
}

// applyDispatchSettings adds the settings of a channel's queue to the options of a subscription.
func (b *Bridge) applyDispatchSettings(channel string, options *stream.SubscribeOptions) {
	settings, delivery := b.cfg.Queues.Settings(channel), &options.DeliveryOptions
	options.IsDispatched = settings.IsPrioritized
	delivery.IsExclusive = delivery.IsExclusive || settings.IsExclusive
	delivery.MaxPriority = cmp.Or(settings.MaxPriority, delivery.MaxPriority)
}
