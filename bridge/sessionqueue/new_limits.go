package sessionqueue

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
)

// DeletingLimits returns the limits that Config will give to the restored stream of the session queues.
func (n *Node) DeletingLimits() (limits stream.DeletingLimits) {
	if n.cfg.IsEnabled {
		limits.MaxPerSubject = n.streamConfig().MaxMsgsPerSubject
	}
	return limits
}

// FindLosses returns what Config.MaxLength would delete if info describes the stream of the session queues. It changes
// nothing, and may be called before Start.
func (n *Node) FindLosses(ctx context.Context, info *jetstream.StreamInfo) ([]stream.Loss, error) {
	if !n.cfg.IsEnabled || info.Config.Name != StreamName || info.Config.Metadata[MetadataKey] == "" {
		return nil, nil
	}
	count, err := stream.CountExcess(ctx, n.cfg.Broker, info, n.streamConfig().MaxMsgsPerSubject)
	return []stream.Loss{{Place: "session queues", Limit: "queues.session_max_length", Count: count}}, err
}
