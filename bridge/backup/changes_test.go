package backup_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// TestGapSearch removes more and more messages from a stream that also has markers.
func TestGapSearch(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	n := backup.New(backup.Config{Broker: node.Broker, Bridge: node.Bridge})
	s, err := node.Broker.JS.CreateStream(t.Context(), jetstream.StreamConfig{
		Name: "S", Subjects: []string{"message", "marker"}, AllowDirect: true, Storage: jetstream.MemoryStorage,
	})
	if err != nil {
		t.Fatal(err)
	}
	r := rand.New(rand.NewPCG(1, 1))
	var saved []uint64
	for range 300 {
		subject := []string{"message", "message", "marker"}[r.IntN(3)]
		ack, err := node.Broker.JS.Publish(t.Context(), subject, nil)
		if err != nil {
			t.Fatal(err)
		}
		if subject == "message" {
			saved = append(saved, ack.Sequence)
		}
	}
	for _, percent := range []int{0, 1, 10, 50, 90, 100} {
		want := slices.DeleteFunc(slices.Clone(saved), func(sequence uint64) bool {
			return r.IntN(100) < percent && s.DeleteMsg(t.Context(), sequence) == nil
		})
		got, err := n.SearchGaps(t.Context(), "S", "message", saved, uint64(len(want)))
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("after removing %d%%: got %v, %v, want %v", percent, got, err, want)
		}
		saved = want
	}
}
