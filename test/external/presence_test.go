package external_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestPresenceAfterAKill kills a node and then asks which users are online (a presence query). Even the first such
// query must omit the users of the killed node.
func TestPresenceAfterAKill(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	survivingNode := rig.Start(t, func(cfg *connector.Config) { cfg.NATS.Embedded.Listen = "127.0.0.1:0" })
	nodeToKill := testserver.Start(t, "--nats-url", "nats://"+survivingNode.Status().NATS.ClientAddress)
	rig.Connect(t, survivingNode.ListenerAddr("tcp"), "login", "ann")
	rig.Connect(t, nodeToKill.TCPAddr, "login", "bob")
	presentUsers := func() []string {
		nodes, err := survivingNode.Presence(t.Context())
		// The killed node counts as unresponsive if NATS has not yet noticed that its socket is closed.
		if err != nil && !errors.As(err, new(*connector.NoResponseError)) {
			t.Fatal(err)
		}
		return slices.Sorted(slices.Values(slices.Concat(slices.Collect(maps.Values(nodes))...)))
	}
	poll.True(t, "both are present", func() bool { return fmt.Sprint(presentUsers()) == "[ann bob]" })
	nodeToKill.Kill()
	if got := presentUsers(); slices.Contains(got, "bob") {
		t.Errorf("got %q", got)
	}
	poll.True(t, "only ann is present", func() bool { return fmt.Sprint(presentUsers()) == "[ann]" })
}
