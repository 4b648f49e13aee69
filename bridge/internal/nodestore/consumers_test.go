package nodestore

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDiscardConsumerStates checks that DiscardConsumerStates finds the files of the current nats-server. It also
// checks that NATS rebuilds the states even if no server has kept its files.
func TestDiscardConsumerStates(t *testing.T) {
	tier.Long(t)
	dirs, ports := []string{t.TempDir(), t.TempDir(), t.TempDir()}, testnet.FreePorts(t, 3)
	consumerNames := []string{QueueConsumerName, "d_subscription"}
	config := jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3}
	js, stop := startCluster(t, dirs, ports)
	retry(t, func(ctx context.Context) error {
		_, err := js.CreateStream(ctx, config)
		return err
	})
	for range 5 {
		if _, err := js.Publish(t.Context(), "s", nil); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range consumerNames {
		c, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: name, AckWait: time.Hour})
		for i := 0; i < 4 && err == nil; i++ {
			var m jetstream.Msg
			if m, err = c.Next(); err == nil && i%2 == 0 {
				err = m.DoubleAck(t.Context())
			}
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	stop()

	if before, after := discardStates(t, dirs); before != 6 || after != 0 {
		t.Errorf("%d of %d state files remain, want 0 of 6", after, before)
	}

	js, stop = startCluster(t, dirs, ports)
	for _, name := range consumerNames {
		retry(t, func(ctx context.Context) error {
			c, err := js.Consumer(ctx, "S", name)
			if err != nil {
				return err
			}
			if info := c.CachedInfo(); info.Delivered.Stream != 4 || info.AckFloor.Stream != 1 || info.NumAckPending != 2 {
				return fmt.Errorf("got %+v, want 4 deliveries, of which the first and the third are acked", info)
			}
			return nil
		})
	}

	// A durable subscription in a restored stream needs its file until it has a snapshot.
	config.Metadata = map[string]string{RestoredMetadataKey: "5"}
	retry(t, func(ctx context.Context) error {
		_, err := js.UpdateStream(ctx, config)
		return err
	})
	for _, dir := range dirs {
		poll.True(t, "a server has not saved the metadata and the states", func() bool {
			return mayBeRestored(natstest.StreamDir(dir, "S")) && countStateFiles(dir) == 2
		})
	}
	stop()
	for _, dir := range dirs {
		for _, groupDir := range subdirs(filepath.Join(dir, "jetstream", "$SYS", "_js_")) {
			if err := os.RemoveAll(filepath.Join(groupDir, "snapshots")); err != nil {
				t.Fatal(err)
			}
		}
	}
	if before, after := discardStates(t, dirs); before != 6 || after != 3 {
		t.Errorf("%d of %d state files of a restored stream remain, want 3 of 6", after, before)
	}
	// With unacked messages in that file, a starting server could skip others.
	state, err := os.ReadFile(filepath.Join(natstest.StreamDir(dirs[0], "S"), "obs", "d_subscription", "o.dat"))
	if want := []byte{22, 2, 1, 1, 1, 1, 0, 0}; err != nil || !bytes.Equal(state, want) {
		t.Errorf("got the state %v (%v), want %v", state, err, want)
	}
}

// discardStates calls DiscardConsumerStates for each directory, and returns the number of state files before and after.
func discardStates(t *testing.T, dirs []string) (before, after int) {
	t.Helper()
	for _, dir := range dirs {
		before += countStateFiles(dir)
		if err := DiscardConsumerStates(dir); err != nil {
			t.Fatal(err)
		}
		after += countStateFiles(dir)
	}
	return before, after
}

func countStateFiles(dir string) int {
	files, _ := filepath.Glob(filepath.Join(natstest.StreamDir(dir, "S"), "obs", "*", "o.dat"))
	return len(files)
}

// startCluster starts a NATS server on each directory, with the given route ports.
func startCluster(t *testing.T, dirs []string, ports []int) (_ jetstream.JetStream, stop func()) {
	t.Helper()
	var routes []string
	for _, port := range ports {
		routes = append(routes, fmt.Sprint("nats://127.0.0.1:", port))
	}
	var servers []*server.Server
	for i, dir := range dirs {
		servers = append(servers, natstest.Start(t, &server.Options{
			ServerName: fmt.Sprint("n", i), Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: dir,
			Cluster: server.ClusterOpts{Name: "test", Host: "127.0.0.1", Port: ports[i]},
			Routes:  server.RoutesFromStr(strings.Join(routes, ",")),
		}))
	}
	nc, js := natstest.Connect(t, servers[0].ClientURL())
	return js, func() {
		nc.Close()
		for _, s := range servers {
			s.Shutdown()
			s.WaitForShutdown()
		}
	}
}

// retry repeats a request until it succeeds. JetStream does not respond while it elects a leader.
func retry(t *testing.T, request func(context.Context) error) {
	t.Helper()
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return request(ctx)
	})
}
