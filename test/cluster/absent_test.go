package cluster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestAbsentServer: operators are told which server of a cluster was killed, though clients notice nothing.
func TestAbsentServer(t *testing.T) {
	t.Parallel()
	nodes := natsCluster(t)
	srv := testserver.Start(t, "--nats-url", urls(nodes))
	rig.Connect(t, srv.TCPAddr).SendFrameWithReceipt(rig.Send("/queue/absent", "x"))
	poll.True(t, "no server is absent", func() bool {
		return strings.Contains(rig.HTTPGet(t, "http://"+srv.AdminAddr+"/api/v1/queues"), `"absent_servers":[]`)
	})
	_, js := native(t, urls(nodes))
	home, leads := homeOf(t, nodes, srv), leader(t, js, nodes, rig.QueueStream("absent"))
	victim := nodes[slices.IndexFunc(nodes, func(n *natsServer) bool { return n != home && n != leads })]
	victim.kill()
	poll.Until(t, func() error {
		out, err := srv.Command("status", "--listeners-admin-address", srv.AdminAddr)
		if want := "NATS server " + victim.name + ":"; !strings.Contains(out, want) {
			return fmt.Errorf("got %s, want %s", out, want)
		}
		return err
	})
}
