package broker

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

func TestBlockSize(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name                            string
		otherCount, otherBytes, content int64
		want                            uint64
	}{
		{"only queue", 0, 0, 1e6, 8 << 20},
		{"short queue", 0, 0, 1000, 1 << 20},
		{"short queue among 90 busy ones", 90, 200e3, 200e3, 1 << 20},
		{"short queue among 100 busy ones", 100, 200e3, 200e3, 256 << 10},
		{"beside short queues", 2000, 1000, 1e6, 8 << 20},
		{"beside one deep queue", 1, 1e9, 1e6, 8 << 20},
		{"10 backlogs", 9, 6e6, 6e6, 4 << 20},
		{"40 backlogs", 39, 6e6, 6e6, 1 << 20},
		{"150 backlogs", 149, 50e6, 50e6, 256 << 10},
		{"150 deep queues", 149, 500e6, 500e6, 1 << 20},
		{"deep queue among backlogs", 150, 6e6, 300e6, 8 << 20},
	} {
		sizer := blockSizer{budget: 48 << 20}
		for range tt.otherCount {
			sizer.recordChange(new(storeUsage), tt.otherBytes)
		}
		if got := sizer.recordChange(new(storeUsage), tt.content); got != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
		}
	}
}

// blockTestServer is a NATS server whose streams have their name as their subject.
type blockTestServer struct {
	*server.Server
	t   *testing.T
	js  jetstream.JetStream
	dir string
}

func startBlockTestServer(t *testing.T) blockTestServer {
	t.Helper()
	dir := natstest.StoreDir(t)
	srv := natstest.Start(t, &server.Options{JetStream: true, StoreDir: dir, DontListen: true})
	_, js := natstest.Connect(t, "", nats.InProcessServer(srv))
	return blockTestServer{srv, t, js, dir}
}

func (s blockTestServer) create(name string, storage jetstream.StorageType) jetstream.Stream {
	s.t.Helper()
	st, err := s.js.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: name, Storage: storage})
	if err != nil {
		s.t.Fatal(err)
	}
	return st
}

// fill stores three messages, of which a small block holds two, and checks the stream's number of blocks.
func (s blockTestServer) fill(name string, wantBlockCount int) {
	s.t.Helper()
	for range 3 {
		if _, err := s.js.Publish(s.t.Context(), name, make([]byte, 100_000)); err != nil {
			s.t.Fatal(err)
		}
	}
	if got := natstest.BlockSizes(natstest.StreamDir(s.dir, name)); len(got) != wantBlockCount {
		s.t.Errorf("%s has blocks of %v bytes, want %d blocks", name, got, wantBlockCount)
	}
}

// TestBlockSizeFollowsBacklogs pins the fields of nats-server that block_size.go uses, and their effect.
func TestBlockSizeFollowsBacklogs(t *testing.T) {
	t.Parallel()
	s := startBlockTestServer(t)
	streams := make([]jetstream.Stream, 4)
	for i := range streams {
		streams[i] = s.create(fmt.Sprint("Q_", i), jetstream.FileStorage)
	}
	s.fill("Q_0", 1)
	sizer := blockSizer{budget: 1 << 20}
	for _, store := range listQueueStores(s.Server) {
		sizer.manage(store)
	}
	s.fill("Q_1", 1)
	s.fill("Q_2", 2)
	err := errors.Join(s.js.DeleteStream(t.Context(), "Q_0"), streams[1].Purge(t.Context()))
	for seq := range uint64(3) {
		err = errors.Join(err, streams[2].DeleteMsg(t.Context(), seq+1))
	}
	if count, total := sizer.backlogCount.Load(), sizer.totalBytes.Load(); err != nil || count != 0 || total != 0 {
		t.Errorf("got %d backlogs, %d bytes and the error %v, want none", count, total, err)
	}
	s.fill("Q_3", 1)
	if got, want := s.GlobalAccount().JetStreamUsage().Store, sizer.totalBytes.Load(); int64(got) != want {
		t.Errorf("the server's own handler has counted %d bytes, want %d", got, want)
	}
}

// TestBlockSizeOfNewQueues starts a Broker as a host application does, with so little memory that all blocks are small.
func TestBlockSizeOfNewQueues(t *testing.T) {
	bubble.Run(t, func(t *testing.T) {
		cfg, ctx := config.DefaultNATS(), t.Context()
		cfg.Embedded.StoreDir, cfg.Embedded.Listen = natstest.StoreDir(t), "off"
		b, err := Start(ctx, cfg, Options{Logger: slog.Default(), MaxPayload: 1 << 20, MemoryLimit: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = b.Stop(time.Minute, DeliveryWatermarks{}) }()
		s := blockTestServer{b.srv, t, b.JS, cfg.Embedded.StoreDir}
		bubble.Settle()
		s.create("Q_memory", jetstream.MemoryStorage)
		s.create("Q_new", jetstream.FileStorage)
		s.create("other", jetstream.FileStorage)
		time.Sleep(shortStoreCountInterval)
		bubble.Settle()
		s.fill("Q_new", 2)
		s.fill("other", 1)

		if err := s.js.DeleteStream(ctx, "Q_new"); err != nil {
			t.Fatal(err)
		}
		s.create("Q_new", jetstream.FileStorage)
		time.Sleep(storeScanInterval)
		bubble.Settle()
		s.fill("Q_new", 2)
	})
}
