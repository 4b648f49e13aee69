package external_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestSubscriptionsInEmbeddedCluster manages a subscription from nodes that its client is not connected to, before and
// after the client's node crashes.
func TestSubscriptionsInEmbeddedCluster(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	nodes := testserver.StartCluster(t)
	run := func(srv *testserver.Server, args ...string) (string, error) {
		return srv.Command(append(append([]string{"subscriptions"}, args...), "--listeners-admin-address", srv.AdminAddr)...)
	}
	expectOutput := func(srv *testserver.Server, want string, args ...string) {
		t.Helper()
		if out, err := run(srv, args...); !strings.Contains(out, want) {
			t.Fatalf("subscriptions %v: got %v\n%s\nwant %s", args, err, out, want)
		}
	}
	// waitFor waits until a node reports the backlog and the number of nodes with clients, and a time after notBefore.
	waitFor := func(srv *testserver.Server, name string, messages, nodeCount int, notBefore time.Time) {
		t.Helper()
		poll.Until(t, func() error {
			var s struct {
				Messages     int
				Nodes        []string
				SilentNodes  []string  `json:"silent_nodes"`
				LastActiveAt time.Time `json:"last_attached_at"`
			}
			out, err := run(srv, "show", name, "--output", "json")
			if err != nil || json.Unmarshal([]byte(out), &s) != nil ||
				s.Messages != messages || len(s.Nodes) != nodeCount || len(s.SilentNodes) > 0 || s.LastActiveAt.Before(notBefore) {
				return fmt.Errorf("got %s, want %d messages and clients on %d nodes after %v", out, messages, nodeCount, notBefore)
			}
			return nil
		})
	}
	const busy, idle, count = "Consumer.busy.VirtualTopic.a", "Consumer.idle.VirtualTopic.a", 1_500
	creator := rig.Connect(t, nodes[0].TCPAddr)
	creator.Subscribe("busy", "/queue/"+busy)
	creator.Subscribe("idle", "/queue/"+idle)
	creator.SendWithReceipt("DISCONNECT")
	createdBy := time.Now()
	consumer, publisher := rig.Connect(t, nodes[0].TCPAddr), rig.Connect(t, nodes[1].TCPAddr)
	consumer.Subscribe("busy", "/queue/"+busy, "ack", "client-individual", "prefetch-count", "1")
	for i := range count {
		publisher.Publish("/topic/VirtualTopic.a", fmt.Sprint(i))
	}
	consumer.ExpectMessage("0")
	waitFor(nodes[1], busy, count, 1, createdBy)
	expectOutput(nodes[2], "has consumers", "delete", busy, "--yes")
	expectOutput(nodes[2], "Purged 1500 messages", "purge", busy, "--yes")
	waitFor(nodes[1], busy, 0, 1, createdBy)
	waitFor(nodes[1], idle, count, 0, time.Time{})

	nodes[0].Kill()
	waitFor(nodes[1], busy, 0, 0, createdBy)
	waitFor(nodes[2], idle, count, 0, time.Time{})
	expectOutput(nodes[2], `"body":"0"`, "peek", idle)
	expectOutput(nodes[1], idle, "ls")
	expectOutput(nodes[2], "and 1500 messages", "delete", idle, "--yes")
	expectOutput(nodes[1], "not found", "show", idle)
}
