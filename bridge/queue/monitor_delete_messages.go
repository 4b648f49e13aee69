package queue

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// DeleteMessages removes the given messages from a queue, including unacked messages. It skips those that are not in
// the queue. It returns the number of removed messages, even after an error. The queue must not be a bound queue.
func (m *Monitor) DeleteMessages(ctx context.Context, route router.Route, ids []stream.MessageID) (deletedCount int, err error) {
	streamName := m.streamOf(route)
	defer m.cfg.Broker.SaveRemovals(streamName)
	for _, id := range ids {
		exists, err := stream.ContainsMessage(ctx, m.cfg.Broker, streamName, route.Subject, route.Channel, id)
		if exists {
			err = m.cfg.Broker.CallAPI(ctx, "STREAM.MSG.DELETE."+streamName, map[string]any{"seq": id.Sequence, "no_erase": true}, &broker.APIResponse{})
		}
		var apiErr *jetstream.APIError
		switch {
		case exists && err == nil:
			deletedCount++
		case exists && errors.As(err, &apiErr):
			// JetStream has no error code for a message that was acked in the meantime.
			if exists, readErr := stream.ContainsMessage(ctx, m.cfg.Broker, streamName, route.Subject, route.Channel, id); !exists {
				err = readErr
			}
		}
		if err != nil {
			return deletedCount, fmt.Errorf("deleting message %s: %w", id, err)
		}
	}
	return deletedCount, nil
}

// streamOf returns the name of the stream that stores a queue or a session queue.
func (m *Monitor) streamOf(route router.Route) string {
	if route.IsSessionQueue {
		return sessionqueue.StreamName
	}
	return StreamName(route.Channel)
}
