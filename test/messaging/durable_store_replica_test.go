package messaging_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestReturningReplicaKeepsMessages lets a server catch up with a stream and its consumers at the same time, and then
// makes it the stream's leader. It must have the messages of an offline subscription, and lose the acked ones.
func TestReturningReplicaKeepsMessages(t *testing.T) {
	t.Parallel()
	for name, isReplaced := range map[string]bool{"subscription created while it is stopped": false, "empty store": true} {
		t.Run(name, func(t *testing.T) {
			if isReplaced {
				tier.Long(t)
			}
			t.Parallel()
			const count, size = 100, 10
			// All clients use the first server, which keeps running.
			d := deployDurableStore(t, externalCluster, func(c *connector.Config) { c.NATS.URL, _, _ = strings.Cut(c.NATS.URL, ",") })
			servers, options := d.servers, d.serverOptions
			reader := d.connect("eve")
			subscribeDurably(reader, "shared", "/topic/a", "receipt", "r")
			reader.ExpectReceipt("r")
			subscribeDurably(reader, "own", "/topic/read", "receipt", "r")
			reader.ExpectReceipt("r")
			stop := func() { servers[2].Shutdown(); servers[2].WaitForShutdown() }
			if isReplaced {
				// The more consumers the server has to create, the later it learns of the last ones.
				d.leaveSubscriptions("eve", slices.Repeat([]string{"/topic/idle"}, 50)...)
			} else {
				stop()
			}
			d.leaveSubscriptions("alice", "/topic/offline", "/topic/a")
			for _, topic := range []string{"/topic/read", "/topic/offline", "/topic/a"} {
				d.send("alice", count, size, topic)
			}
			if isReplaced {
				stop()
				options[2].StoreDir = natstest.StoreDir(t)
			}
			returned := natstest.Start(t, options[2])
			d.makeLeader(returned, durableStreamName)
			// Deleting the acked messages takes two rounds, and a slow round delays the next one by up to 50 s.
			poll.UntilCleanedUp(t, 100*time.Second, func() error {
				if got := d.streamInfo().State.Msgs; got != 2*count {
					return fmt.Errorf("the new leader has %d messages, want %d", got, 2*count)
				}
				return nil
			})
			d.expectAll("alice", "0", "/topic/offline", count, size)
			d.expectAll("alice", "1", "/topic/a", count, size)
		})
	}
}

// TestReplicaCatchesUpAboveMaxBytes lowers a queue's limit below its backlog while a server is stopped.
func TestReplicaCatchesUpAboveMaxBytes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, source := range []string{"log", "snapshot", "empty store"} {
		t.Run(source, func(t *testing.T) {
			const count, size = 100, 1000
			d := deployDurableStore(t, externalCluster, func(c *connector.Config) { c.NATS.URL, _, _ = strings.Cut(c.NATS.URL, ",") })
			name := rig.QueueStream("q")
			d.leaveSubscriptions("eve", "/queue/q")
			d.makeLeader(d.servers[0], name)
			d.servers[2].Shutdown()
			d.servers[2].WaitForShutdown()
			d.send("eve", count, size, "/queue/q")
			poll.True(t, "the cluster has a leader", func() bool { return d.servers[0].JetStreamIsLeader() || d.servers[1].JetStreamIsLeader() })
			rig.UpdateStream(t, d.js, name, func(cfg *jetstream.StreamConfig) { cfg.MaxBytes = 2 * size })
			if source != "log" {
				if err := d.servers[0].JetStreamSnapshotStream(server.DEFAULT_GLOBAL_ACCOUNT, name); err != nil {
					t.Fatal(err)
				}
			}
			if source == "empty store" {
				d.serverOptions[2].StoreDir = natstest.StoreDir(t)
			}
			d.makeLeader(natstest.Start(t, d.serverOptions[2]), name)
			if got := rig.QueueLength(t, d.js, "q"); got != count {
				t.Fatalf("the new leader has %d messages, want %d", got, count)
			}
			d.expectAll("eve", "0", "/queue/q", count, size)
		})
	}
}

// makeLeader makes srv the leader of a stream, once it has caught up.
func (d *durableDeployment) makeLeader(srv *server.Server, streamName string) {
	d.Helper()
	poll.True(d.T, srv.Name()+" is the leader", func() bool {
		if srv.JetStreamIsStreamLeader(server.DEFAULT_GLOBAL_ACCOUNT, streamName) {
			return true
		}
		if srv.JetStreamIsStreamCurrent(server.DEFAULT_GLOBAL_ACCOUNT, streamName) && srv.Healthz(nil).Error == "" {
			request := fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, srv.Name())
			// If the request fails, the next poll repeats it.
			_, _ = d.nc.Request(jetstream.DefaultAPIPrefix+"STREAM.LEADER.STEPDOWN."+streamName, request, time.Second)
		}
		return false
	})
}
