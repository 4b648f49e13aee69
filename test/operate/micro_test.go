package operate_test

import (
	"encoding/json"
	"maps"
	"testing"

	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

// TestMicro: whoever asks NATS for its micro services hears of every node, and no more of one that has ended.
func TestMicro(t *testing.T) {
	first, second := two(t)
	other := third(t)
	nc, _ := natstest.Connect(t, first.NATSURL)
	// known asks all services until those nodes answer, which it knows by their STOMP addresses, and nobody else.
	known := func(verb string, nodes ...*node) {
		t.Helper()
		want := map[string]bool{}
		for _, n := range nodes {
			want[n.TCPAddr] = true
		}
		poll.True(t, "the nodes answer "+verb, func() bool {
			inbox := nc.NewInbox()
			answers, err := nc.SubscribeSync(inbox)
			if err != nil {
				t.Fatal(err)
			}
			if err := nc.PublishRequest("$SRV."+verb, inbox, nil); err != nil {
				t.Fatal(err)
			}
			got := map[string]bool{}
			for range nodes {
				answer, err := answers.NextMsg(poll.Timeout / 4)
				if err != nil {
					return false // NATS may not have heard of the newest node yet.
				}
				var info micro.Info
				if err := json.Unmarshal(answer.Data, &info); err != nil || info.Name != "natstomp" || info.Version == "" || info.Metadata["node"] == "" {
					t.Fatalf("got %+v, %v", info, err)
				}
				got[info.Metadata["tcp"]] = true
			}
			return maps.Equal(got, want)
		})
	}
	known("PING", first, second, other)
	known("INFO.natstomp", first, second, other)
	if err := other.Stop(); err != nil {
		t.Error(err)
	}
	known("PING", first, second)
}
