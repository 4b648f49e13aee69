package backup_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/release"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// launchNode starts a node on the data of a release, and does not wait until it is ready.
func launchNode(t *testing.T, d *release.Data, url string) *node {
	return &node{t: t, Server: rig.Start(t, func(c *connector.Config) {
		d.Configure(c)
		c.Listeners.Admin.Address = "127.0.0.1:0"
		c.NATS.URL = url
	})}
}

func (n *node) waitForWarning(text string) {
	n.t.Helper()
	poll.True(n.t, "a warning says: "+text, func() bool { return strings.Contains(n.warnings(), text) })
}

func (n *node) waitForMigration() {
	n.t.Helper()
	poll.True(n.t, "the data is migrated", func() bool { return n.Ready() == nil && !strings.Contains(n.warnings(), "pending_migration") })
}

// TestMigrationWaitsForObstacle checks that the nodes find an obstacle before they pause.
func TestMigrationWaitsForObstacle(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "a2345aeb", release.External)
	setLimits := func(t *testing.T, s *server.Server, maxStreams int, maxStore int64) {
		must(t, s.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{
			"": {MaxStreams: maxStreams, MaxStore: maxStore, MaxMemory: -1, MaxConsumers: -1},
		}))
	}
	for name, test := range map[string]struct {
		add     func(*testing.T, *server.Server, jetstream.JetStream, *jetstream.AccountInfo)
		warning string
	}{
		"streams": {func(t *testing.T, s *server.Server, _ jetstream.JetStream, info *jetstream.AccountInfo) {
			setLimits(t, s, info.Streams+3, -1)
		}, "needs room for 22 more streams"},
		"storage": {func(t *testing.T, s *server.Server, _ jetstream.JetStream, info *jetstream.AccountInfo) {
			setLimits(t, s, -1, int64(info.ReservedStore+info.Store)+20<<20)
		}, "raise the limits of the server or account"},
		"subject": {func(t *testing.T, _ *server.Server, js jetstream.JetStream, _ *jetstream.AccountInfo) {
			_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OWN", Subjects: []string{"stomp.queue.orders.a/b"}})
			must(t, err)
		}, "which the stream OWN has"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
				s := serveRelease(t, d, &server.Options{})
				_, js := natstest.Connect(t, s.ClientURL())
				stopOldNode := announceOldNode(t, s.ClientURL())
				n := startNode(t, d.Configure, func(c *connector.Config) { c.NATS.URL = s.ClientURL() })
				n.send("/queue/meanwhile", "first")
				info, err := js.AccountInfo(t.Context())
				must(t, err)
				test.add(t, s, js, info)
				stopOldNode()
				n.waitForWarning(test.warning)
				n.send("/queue/meanwhile", "second")

				setLimits(t, s, -1, -1)
				_ = js.DeleteStream(t.Context(), "OWN") // Only one case has it.
				n.waitForMigration()
				n.expectOnly(n.consume("/", "/queue/meanwhile"), "first", "second")
				d.Check(t, n.ListenerAddr("tcp"), n.ListenerAddr("admin"))
			})
		})
	}
}

func TestMigrationInAccountThatRequiresLimits(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true})
		external := func(c *connector.Config) { c.NATS.URL = s.ClientURL() }
		old := startNode(t, external)
		old.send(ambiguousDestinations["2"], "old")
		old.Stop()
		recordFormat(t, old.js, "1")
		must(t, s.GlobalAccount().UpdateJetStreamLimits(map[string]server.JetStreamAccountLimits{
			"": {MaxStreams: -1, MaxStore: -1, MaxMemory: -1, MaxConsumers: -1, MaxBytesRequired: true},
		}))
		startNode(t, external).expectAmbiguousMessage("1")
	})
}

// TestMigrationKeepsMessageAboveMaxPayload checks that a stream stays if JetStream would refuse to restore it.
func TestMigrationKeepsMessageAboveMaxPayload(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "a2345aeb", release.External)
	bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
		opts := &server.Options{}
		s := serveRelease(t, d, opts)
		_, js := natstest.Connect(t, s.ClientURL())
		large, err := js.Publish(t.Context(), "stomp.store.large", make([]byte, 512<<10))
		must(t, err)
		s.Shutdown()
		s = natstest.Start(t, &server.Options{Host: opts.Host, Port: server.RANDOM_PORT, JetStream: true, StoreDir: opts.StoreDir, MaxPayload: 256 << 10})
		launchNode(t, d, s.ClientURL()).waitForWarning("NATS accepts only 262144; raise limits.body, or max_payload")
		_, js = natstest.Connect(t, s.ClientURL())
		expectLastSequence(t, js, large)
	})
}

func expectLastSequence(t *testing.T, js jetstream.JetStream, want *jetstream.PubAck) {
	t.Helper()
	s, err := js.Stream(t.Context(), want.Stream)
	must(t, err)
	if state := s.CachedInfo().State; state.LastSeq != want.Sequence || state.Msgs == 0 {
		t.Fatalf("got %+v, want the message %d", state, want.Sequence)
	}
}

// TestMigrationKeepsStreamThatWasUsedAgain stops a migration after the copy, and then acts like an older version.
func TestMigrationKeepsStreamThatWasUsedAgain(t *testing.T) {
	t.Parallel()
	d := release.Load(t, "a2345aeb", release.External)
	bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
		limitedURL, fullURL := serveReleaseDenying(t, d, "$JS.API.STREAM.DELETE.STORE")
		first := launchNode(t, d, limitedURL)
		first.waitForWarning("deleting stream STORE")
		first.Stop()

		_, js := natstest.Connect(t, fullURL)
		store, err := js.Stream(t.Context(), "STORE")
		must(t, err)
		cfg := store.CachedInfo().Config
		cfg.MaxMsgSize = -1
		_, err = js.UpdateStream(t.Context(), cfg)
		must(t, err)
		late, err := js.Publish(t.Context(), "stomp.store.late", []byte("late"))
		must(t, err)
		launchNode(t, d, fullURL).waitForWarning("the stream STORE has been in use since the copy was made")
		expectLastSequence(t, js, late)
	})
}
