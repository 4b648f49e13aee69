package external_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// waitForStoreStatus waits until the response of /readyz?store, which says whether messages can be stored, contains
// want. It also checks that the node still reports itself as ready for clients.
func waitForStoreStatus(t *testing.T, srv *testserver.Server, want string) {
	t.Helper()
	poll.Until(t, func() error {
		got := rig.HTTPGet(t, "http://"+srv.AdminAddr+"/readyz?store")
		if !strings.Contains(got, want) {
			return fmt.Errorf("readyz?store is %q, want %q", got, want)
		}
		return nil
	})
	if text, err := srv.Readiness(); text != "ok" {
		t.Errorf("readiness: got %q (%v), want ok", text, err)
	}
}

// TestFaultsNoQuorum kills the servers of a three-server NATS cluster one by one. With one server down, messages must
// still be stored. With two down, natstomp must report that it cannot store messages, even though no client is sending.
// The report must clear after the servers have restarted.
func TestFaultsNoQuorum(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := testserver.StartNATSCluster(t)
	srv := testserver.Start(t, "--nats-url", testserver.NATSURLs(natsServers), "--nats-publish-timeout", "15s")
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/quorum", "1"))
	waitForStoreStatus(t, srv, "ok")
	if got, want := announcedDurability(t, srv), "nats;r=3"; got != want {
		t.Errorf("durability: got %q, want %q", got, want)
	}
	natsServers[0].Kill()
	c.SendFrameWithReceipt(rig.Send("/queue/quorum", "2"))
	natsServers[1].Kill()
	waitForStoreStatus(t, srv, "messages cannot be stored: test write to JetStream failed")
	waitForStoreStatus(t, srv, `run "natstomp cluster status"`)
	waitForCommand(t, srv, "queues ls", false, `run "natstomp cluster status"`)
	waitForCommand(t, srv, "cluster status", false, "problem: node .*: messages cannot be stored")
	if got := rig.Metric(t, srv.AdminAddr, "natstomp_store_alarm"); got != "1" {
		t.Errorf("natstomp_store_alarm: got %s, want 1", got)
	}
	c = rig.Connect(t, srv.TCPAddr) // natstomp still accepts clients, because topics work without a JetStream quorum.
	c.Subscribe("s", "/topic/quorum")
	c.SendFrameWithReceipt(rig.Send("/topic/other", "x"))
	natsServers[0].Restart(t)
	natsServers[1].Restart(t)
	waitForStoreStatus(t, srv, "ok")
	c.SendFrameWithReceipt(rig.Send("/queue/quorum", "3"))
	for _, text := range []string{`"level":"ERROR","msg":"messages cannot be stored"`, `"msg":"messages can be stored again"`} {
		if got := strings.Count(srv.WaitForLog(t, text), text); got != 1 {
			t.Errorf("log: got %d times %s, want 1", got, text)
		}
	}
}
