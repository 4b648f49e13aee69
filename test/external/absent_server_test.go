package external_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestAbsentServer kills one server of a NATS cluster. It checks that the status command names the missing server, even
// though clients are not affected.
func TestAbsentServer(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	natsServers := testserver.StartNATSCluster(t)
	srv := testserver.Start(t, "--nats-url", testserver.NATSURLs(natsServers))
	rig.Connect(t, srv.TCPAddr).SendFrameWithReceipt(rig.Send("/queue/absent", "x"))
	poll.True(t, "no server is absent", func() bool {
		return strings.Contains(rig.HTTPGet(t, "http://"+srv.AdminAddr+"/api/v1/queues"), `"absent_servers":[]`)
	})
	_, js := connectNative(t, testserver.NATSURLs(natsServers))
	connectedServer, leader := srv.ConnectedNATS(natsServers), streamLeader(t, js, natsServers, rig.QueueStream("absent"))
	serverToKill := natsServers[slices.IndexFunc(natsServers, func(n *testserver.NATS) bool { return n != connectedServer && n != leader })]
	serverToKill.Kill()
	poll.Until(t, func() error {
		out, err := srv.Command("status", "--listeners-admin-address", srv.AdminAddr)
		if want := "NATS server " + serverToKill.Name + " ("; !strings.Contains(out, want) {
			return fmt.Errorf("got %s, want %s", out, want)
		}
		if err == nil || !strings.Contains(out, "a NATS server is offline") {
			return fmt.Errorf("got %s, want a failure because of the offline server", out)
		}
		return nil
	})
}
