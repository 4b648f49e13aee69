package operate_test

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestMicroDiscovery checks that every running node responds to the discovery requests of the NATS micro protocol, and
// that a stopped node does not.
func TestMicroDiscovery(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	extraNode := startExtraNode(t)
	nc, _ := natstest.Connect(t, firstNode.NATSURL)
	// expectResponders repeats a discovery request until the responses come from the given nodes. It identifies a node
	// by its STOMP address.
	expectResponders := func(verb string, nodes ...*node) {
		t.Helper()
		want := map[string]bool{}
		for _, n := range nodes {
			want[n.TCPAddr] = true
		}
		poll.True(t, "the nodes respond to "+verb, func() bool {
			inbox := nc.NewInbox()
			responses, err := nc.SubscribeSync(inbox)
			if err != nil {
				t.Fatal(err)
			}
			if err := nc.PublishRequest("$SRV."+verb, inbox, nil); err != nil {
				t.Fatal(err)
			}
			got := map[string]bool{}
			for range nodes {
				response, err := responses.NextMsg(poll.Timeout / 4)
				if err != nil {
					// A node that has just started may not be listening for discovery requests yet, so try again.
					return false
				}
				var info micro.Info
				if err := json.Unmarshal(response.Data, &info); err != nil || info.Name != "natstomp" || info.Version == "" || info.Metadata["node"] == "" {
					t.Fatalf("got %+v, %v", info, err)
				}
				got[info.Metadata["tcp"]] = true
			}
			return maps.Equal(got, want)
		})
	}
	expectResponders("PING", firstNode, secondNode, extraNode)
	expectResponders("INFO.natstomp", firstNode, secondNode, extraNode)
	if err := extraNode.Stop(); err != nil {
		t.Error(err)
	}
	expectResponders("PING", firstNode, secondNode)
}
