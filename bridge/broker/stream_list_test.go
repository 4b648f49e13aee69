package broker_test

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestListStreamsWhileOthersChange checks that no stream is lost between two pages of the list.
func TestListStreamsWhileOthersChange(t *testing.T) {
	tier.NoRace(t)
	t.Parallel()
	const streamCount = 260
	b := brokertest.Start(t, "os")
	create := func(name string) error {
		_, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Storage: jetstream.MemoryStorage})
		return err
	}
	for i := range streamCount {
		if err := create(fmt.Sprint("S", i)); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		for ctx.Err() == nil && create("A") == nil {
			_ = b.JS.DeleteStream(t.Context(), "A") // Only the changing number of streams matters.
		}
	})
	for range 100 {
		list, err := b.ListStreams(t.Context(), "")
		count := 0
		for _, info := range list.Streams {
			if info.Config.Name[0] == 'S' {
				count++
			}
		}
		if err != nil || count != streamCount {
			t.Fatalf("got %d streams and the error %v, want %d", count, err, streamCount)
		}
	}
}
