package natsfields

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
)

func startServer(t *testing.T) (*server.Server, jetstream.JetStream) {
	t.Helper()
	srv := natstest.Start(t, &server.Options{JetStream: true, StoreDir: natstest.StoreDir(t), DontListen: true})
	_, js := natstest.Connect(t, "", nats.InProcessServer(srv))
	return srv, js
}

func TestFindsStores(t *testing.T) {
	t.Parallel()
	srv, js := startServer(t)
	for name, storage := range map[string]jetstream.StorageType{"file": jetstream.FileStorage, "memory": jetstream.MemoryStorage} {
		cfg := jetstream.StreamConfig{Name: name, Storage: storage, Metadata: map[string]string{"name": name}}
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
	}
	stores := StreamStores(srv.GlobalAccount())
	if count := CountStores(srv); count != 2 || len(stores) != 1 || stores["file"].Labels()["name"] != "file" {
		t.Errorf("got %d stores and the file stores %v, want two and one", count, stores)
	}
	if _, isFile := AsStore(StreamStore(srv, "memory")); isFile || StreamStore(srv, "missing") != nil {
		t.Error("found a file store for a stream that has none")
	}
}
