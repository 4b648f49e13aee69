package broker_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

// runAndCrash starts a Broker that has the stream S, calls use, and leaves the store marked as not cleanly stopped.
func runAndCrash(t *testing.T, cfg broker.Config, use func(jetstream.JetStream) error) {
	t.Helper()
	b := startBroker(t, cfg)
	_, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", AllowMsgTTL: true})
	if err := errors.Join(err, use(b.JS), b.Stop(time.Minute, broker.DeliveryWatermarks{})); err != nil {
		t.Fatal(err)
	}
}

// expectWorkaround starts a Broker on the store, and a plain nats-server on a copy. It passes both to use. After that,
// only the Broker must have the first message of the stream S.
func expectWorkaround(t *testing.T, cfg broker.Config, use func(...jetstream.JetStream)) {
	t.Helper()
	dir := natstest.StoreDir(t)
	if err := os.CopyFS(dir, os.DirFS(cfg.Embedded.StoreDir)); err != nil {
		t.Fatal(err)
	}
	srv := natstest.Start(t, &server.Options{DontListen: true, JetStream: true, StoreDir: dir})
	_, plain := natstest.Connect(t, "", nats.InProcessServer(srv))
	getMessage := func(js jetstream.JetStream) error {
		s, err := js.Stream(t.Context(), "S")
		if err == nil {
			_, err = s.GetMsg(t.Context(), 1)
		}
		return err
	}
	runAndCrash(t, cfg, func(js jetstream.JetStream) error {
		use(js, plain)
		return getMessage(js)
	})
	if err := getMessage(plain); !errors.Is(err, jetstream.ErrMsgNotFound) {
		t.Errorf("got %v from a plain server; if its defect is fixed, remove the workaround", err)
	}
}

// TestBlockThatEndsWithZeros has the index of an empty stream, one message, and a write that did not reach the disk.
func TestBlockThatEndsWithZeros(t *testing.T) {
	t.Parallel()
	cfg := testConfig(t)
	dir := filepath.Join(streamDir(cfg, "S"), "msgs")
	runAndCrash(t, cfg, func(jetstream.JetStream) error { return nil })
	index, err := os.ReadFile(dir + "/index.db")
	runAndCrash(t, cfg, func(js jetstream.JetStream) error {
		_, err := js.Publish(t.Context(), "S", nil)
		return err
	})
	if err := errors.Join(err, os.WriteFile(dir+"/index.db", index, 0o600), os.Truncate(dir+"/1.blk", 8192)); err != nil {
		t.Fatal(err)
	}
	expectWorkaround(t, cfg, func(...jetstream.JetStream) {})
}

// TestReusedSequenceDoesNotExpire loses a stream's last sequence, but keeps the expiry time that was saved for it.
func TestReusedSequenceDoesNotExpire(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		cfg := testConfig(t)
		dir := filepath.Join(streamDir(cfg, "S"), "msgs")
		runAndCrash(t, cfg, func(js jetstream.JetStream) error {
			_, err := js.Publish(t.Context(), "S", nil, jetstream.WithMsgTTL(time.Minute))
			return err
		})
		if err := errors.Join(os.Truncate(dir+"/index.db", 0), os.Truncate(dir+"/1.blk", 0)); err != nil {
			t.Fatal(err)
		}
		expectWorkaround(t, cfg, func(servers ...jetstream.JetStream) {
			for _, js := range servers {
				if _, err := js.Publish(t.Context(), "S", nil); err != nil {
					t.Error(err)
				}
			}
			time.Sleep(2 * time.Minute)
		})
	})
}
