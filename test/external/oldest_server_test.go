package external_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// The oldest nats-server that docs/reference/versions.md allows, and the release before it.
const oldestVersion, refusedVersion = "2.14.7", "2.14.6"

func TestOldestServerConformance(t *testing.T) {
	tier.Long(t)
	runScripts(t, func(config string) string { return testserver.StartNATSVersion(t, oldestVersion, config).Addr })
}

// TestOldestServerKeepsBacklog has an acked message deleted from one of a subscription's two subjects. Older servers
// then skip the messages of the other subject.
func TestOldestServerKeepsBacklog(t *testing.T) {
	tier.Long(t)
	n := testserver.StartNATSVersion(t, oldestVersion, "")
	c := rig.Connect(t, testserver.Start(t, "--nats-url", n.URL(), "--destinations-durable-topics", "/topic/>").TCPAddr, "client-id", "a")
	subscribe := rig.Subscribe("s", "/topic/orders.>", "durable", "true", "ack", "client")
	c.SendFrameWithReceipt(subscribe)
	c.Publish("/topic/orders", "acked")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage("acked").Get("ack"))
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	c.PublishWithReceipt("/topic/orders.eu", "kept")
	_, js := connectNative(t, n.URL())
	poll.True(t, "the acked message is deleted", func() bool {
		s, err := js.Stream(t.Context(), "DURABLE_TOPICS")
		return err == nil && s.CachedInfo().State.FirstSeq > 1
	})
	c.PublishWithReceipt("/topic/orders.eu", "last")
	// A lower size limit must not delete messages either.
	rig.UpdateStream(t, js, "DURABLE_TOPICS", func(cfg *jetstream.StreamConfig) { cfg.MaxBytes = 1 })
	c.SendFrame(subscribe)
	c.ExpectMessage("kept")
}

func TestOlderServerIsRefused(t *testing.T) {
	tier.Long(t)
	const want = "it has version " + refusedVersion + ", and natstomp needs " + oldestVersion + " or later"
	n := testserver.StartNATSVersion(t, refusedVersion, "")
	srv, err := testserver.Launch(t.TempDir(), "--nats-url", n.URL())
	if err == nil {
		srv.Kill()
	}
	if err == nil || !strings.Contains(err.Error(), want) {
		t.Fatalf("got %v, want %q", err, want)
	}

	n.Stop()
	srv = testserver.StartWithoutWaiting(t, "--nats-url", n.URL())
	n.Restart(t)
	srv.WaitForLog(t, want)
	if conn, err := rig.Open(srv.TCPAddr); err == nil {
		_ = conn.Close()
		t.Error("the node has accepted a client")
	}
}
