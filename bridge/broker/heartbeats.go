package broker

import (
	"context"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// The leader of each idle Raft group sends a heartbeat once a second, from a timer of its own. Each heartbeat then
// wakes up all nodes and takes its own network packets, which is the main cost of an idle queue. natstomp sends the
// heartbeats shortly before they are due, many at a time. If it is late, the group's own timer still sends one.

const (
	// heartbeatBundleInterval is the time between two bundles. A bundle includes the leaders that have been silent for
	// minHeartbeatAge. The sum must stay below nats-server's own interval of one second.
	heartbeatBundleInterval, minHeartbeatAge = 160 * time.Millisecond, 820 * time.Millisecond
)

// bundleHeartbeats sends the heartbeats of the server's Raft groups until ctx is done.
func bundleHeartbeats(ctx context.Context, srv *server.Server) {
	for ticks := time.Tick(heartbeatBundleInterval); ctx.Err() == nil; awaitTick(ctx, ticks) {
		silentSince := time.Now().Add(-minHeartbeatAge)
		for _, node := range natsfields.RaftNodes(srv) {
			natsfields.SendHeartbeatIfIdle(node, silentSince)
		}
	}
}
