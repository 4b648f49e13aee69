package natsfields

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// startCluster starts three servers that sync every write, with the replicated stream S.
func startCluster(t *testing.T) (servers []*server.Server, js jetstream.JetStream) {
	t.Helper()
	addresses := testnet.FreeAddresses(t, 3)
	for i, address := range addresses {
		opts := &server.Options{
			ServerName: fmt.Sprint("n", i), JetStream: true, SyncAlways: true, Host: "127.0.0.1", Port: server.RANDOM_PORT,
			Routes: server.RoutesFromStr("nats://" + strings.Join(addresses, ",nats://")),
		}
		opts.Cluster = server.ClusterOpts{Name: "test", Host: "127.0.0.1"}
		if _, err := fmt.Sscanf(address, "127.0.0.1:%d", &opts.Cluster.Port); err != nil {
			t.Fatal(err)
		}
		servers = append(servers, natstest.Start(t, opts))
	}
	_, js = natstest.Connect(t, "", nats.InProcessServer(servers[0]))
	poll.Until(t, func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second) // There is no response without a leader.
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Replicas: len(servers)})
		return err
	})
	return servers, js
}

// findStreamNode waits for the server's member of the Raft group of the stream S.
func findStreamNode(t *testing.T, srv *server.Server) (node server.RaftNode) {
	t.Helper()
	poll.True(t, "the server has the stream", func() bool {
		for _, n := range RaftNodes(srv) {
			if log, _ := RaftLog(n); log.Labels()["stream"] == "S" {
				node = n
			}
		}
		return node != nil && StreamStore(srv, "S") != nil
	})
	return node
}

// TestRaftWaitsForCallback pins the timing on which the journal of a cluster node relies. If a version of nats-server
// reported an append later, or from another goroutine, Raft would confirm entries that are not on disk.
func TestRaftWaitsForCallback(t *testing.T) {
	t.Parallel()
	const body = "a body that no other entry has"
	servers, js := startCluster(t)
	var reportCount atomic.Int32
	blocked, release := context.WithCancel(t.Context())
	defer release()
	for _, srv := range servers {
		node := findStreamNode(t, srv)
		log, _ := RaftLog(node)
		log.Watch(func(messageDelta, byteDelta int64, _ uint64, _ string) {
			if messageDelta <= 0 {
				return
			}
			paths, _ := filepath.Glob(filepath.Join(log.Dir(), "msgs", "*.blk")) // Dir also shows that the lock is free.
			block, _ := os.ReadFile(paths[len(paths)-1])
			if !bytes.Contains(block[max(len(block)-int(byteDelta), 0):], []byte(body)) {
				return
			}
			if stack := debug.Stack(); !bytes.Contains(stack, []byte("(*raft).storeToWAL")) {
				t.Errorf("Raft does not wait for the callback:\n%s", stack)
			}
			if node.State() == server.Leader && reportCount.Load() > 0 {
				t.Error("the leader has sent the entry before its callback")
			}
			reportCount.Add(1)
			if node.State() != server.Leader {
				<-blocked.Done()
			}
		})
		log.StopSyncingAppends()
	}
	ack, err := js.PublishAsync("S", []byte(body))
	poll.True(t, "each log reports the entry when it is in the file", func() bool { return err != nil || reportCount.Load() == 3 })
	for _, srv := range servers {
		if StreamStore(srv, "S").State().Msgs > 0 {
			t.Error("the entry is committed although no follower has returned from its callback")
		}
	}
	release()
	if err != nil {
		t.Fatal(err)
	}
	select {
	case <-ack.Ok():
	case err := <-ack.Err():
		t.Error(err)
	}
}

// TestRemovalsAreReportedAtOnce covers the other ways in which Raft changes its log.
func TestRemovalsAreReportedAtOnce(t *testing.T) {
	t.Parallel()
	srv, js := startServer(t)
	compact := func(seq uint64) func(server.StreamStore) error {
		return func(s server.StreamStore) error {
			_, err := s.Compact(seq)
			return err
		}
	}
	for name, change := range map[string]func(server.StreamStore) error{
		"truncate": func(s server.StreamStore) error { return s.Truncate(1) },
		"reset":    func(s server.StreamStore) error { return s.Truncate(0) },
		"compact":  compact(2),
		"purge":    compact(10),
		"stop":     server.StreamStore.Stop,
	} {
		_, createErr := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name})
		_, firstErr := js.Publish(t.Context(), name, nil)
		_, secondErr := js.Publish(t.Context(), name, nil)
		if err := errors.Join(createErr, firstErr, secondErr); err != nil {
			t.Fatal(err)
		}
		var isReported atomic.Bool
		store, _ := AsStore(StreamStore(srv, name))
		store.Watch(func(messageDelta, byteDelta int64, _ uint64, _ string) {
			isReported.Store(messageDelta <= 0 && byteDelta < 0 && store.Dir() != "") // Dir shows that the lock is free.
		})
		if err := change(StreamStore(srv, name)); err != nil || !isReported.Load() {
			t.Errorf("%s: got the error %v, and reported = %v", name, err, isReported.Load())
		}
	}
}

func TestShorterSyncIntervalBeginsAtOnce(t *testing.T) {
	t.Parallel()
	srv, js := startServer(t) // It syncs every two minutes.
	if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
		t.Fatal(err)
	}
	store, _ := AsStore(StreamStore(srv, "S"))
	ack, err := js.Publish(t.Context(), "S", nil)
	if err != nil || store.BlockCount() != 1 {
		t.Fatalf("got %v and %d blocks", err, store.BlockCount())
	}
	// A sync also clears the note that the first message has moved.
	firstMoved, fieldErr := findField[fileStore, bool]("firstMoved")
	if _, err := StreamStore(srv, "S").RemoveMsg(ack.Sequence); errors.Join(err, fieldErr) != nil {
		t.Fatalf("got %v and %v", err, fieldErr)
	}
	if !firstMoved.readLocked(store.files, storeMu) {
		t.Fatal("the store has synced by itself")
	}
	store.SetSyncInterval(time.Minute)
	poll.True(t, "the store has synced", func() bool { return !firstMoved.readLocked(store.files, storeMu) })
}

func TestReplicatedConsumerStopsSavingPosition(t *testing.T) {
	t.Parallel()
	servers, js := startCluster(t)
	consumer, err := js.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "C"})
	if err != nil {
		t.Fatal(err)
	}
	var store Store
	poll.True(t, "the consumer has stopped saving", func() bool {
		StopSavingPosition(servers[0], "S", "C")
		var exists bool
		store, exists = AsStore(StreamStore(servers[0], "S"))
		return exists && store.findPosition("C") != nil && *positionRequests.in(store.findPosition("C")) == nil
	})
	if _, err := js.Publish(t.Context(), "S", nil); err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next()
	if err != nil || m.DoubleAck(t.Context()) != nil {
		t.Fatalf("the consumer no longer works: %v", err)
	}
}
