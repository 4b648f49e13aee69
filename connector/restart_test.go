package connector_test

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestShutdownDoesNotRedeliverUnacked shuts the server down while clients hold unacked messages. It checks that the
// requeued messages are not delivered to other clients during the shutdown. Such deliveries would needlessly increase
// the messages' delivery count.
func TestShutdownDoesNotRedeliverUnacked(t *testing.T) {
	t.Parallel()
	const consumerCount, messagesPerConsumer = 5, 10
	storeDir := natstest.StoreDir(t)
	srv := startNode(t, withStoreDir(storeDir))
	producer := srv.dial()
	var clients []*client
	for range consumerCount {
		c := srv.dial()
		c.subscribe("/queue/held", "client", "prefetch-count", "10")
		producer.sendConfirmed("/queue/held", numberedBodies(messagesPerConsumer, 0)...)
		for range messagesPerConsumer {
			c.ExpectFrame("MESSAGE")
		}
		clients = append(clients, c)
	}
	// Add idle consumers. A faulty server would deliver the requeued messages to them during the shutdown.
	for range consumerCount {
		c := srv.dial()
		c.subscribe("/queue/held", "client")
		clients = append(clients, c)
	}
	producer.sendConfirmed("/queue/other", numberedBodies(1, 0)...)
	srv.stopAndExpectClose(append(clients, producer)...)

	srv = startNode(t, withStoreDir(storeDir))
	c := srv.dial()
	c.subscribe("/queue/held", "client")
	for range consumerCount {
		for want := range messagesPerConsumer {
			f := c.ExpectFrame("MESSAGE")
			if got := messageNumber(t, f); got != want {
				t.Fatalf("got message %d, want %d", got, want)
			}
			if f.Get("redelivered") != "true" || f.Get("x-delivery-count") != "1" {
				t.Errorf("%s: want redelivered:true and x-delivery-count:1", f)
			}
		}
	}
	c.subscribeWithID("2", "/queue/other", "client")
	f := c.ExpectFrame("MESSAGE")
	if v, ok := f.Lookup("redelivered"); ok {
		t.Errorf("redelivered:%s on a message that was never delivered", v)
	}
}

// TestFailedStartKeepsWatermarks checks that a failed start does not change the watermarks, which record the last
// delivered message of each queue. The next successful start must mark a message as redelivered only if it may have
// been delivered before.
func TestFailedStartKeepsWatermarks(t *testing.T) {
	t.Parallel()
	occupiedListener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = occupiedListener.Close() })
	startFailures := []struct {
		name  string
		start func(t *testing.T, cfg connector.Config) error
	}{
		{"port in use", func(t *testing.T, cfg connector.Config) error {
			cfg.Listeners.TCP.Address = occupiedListener.Addr().String()
			return tryStart(t.Context(), t, cfg)
		}},
		{"watermarks cannot be saved", func(t *testing.T, cfg connector.Config) error {
			blockingDirPath := filepath.Join(cfg.NATS.Embedded.StoreDir, watermarksFile+".new")
			if err := os.Mkdir(blockingDirPath, 0o700); err != nil {
				t.Fatal(err)
			}
			defer os.Remove(blockingDirPath)
			return tryStart(t.Context(), t, cfg)
		}},
		{"context canceled", func(t *testing.T, cfg connector.Config) error {
			ctx, cancel := context.WithCancel(t.Context())
			cancel()
			return tryStart(ctx, t, cfg)
		}},
	}
	for _, tt := range []struct {
		name         string
		prepareStore func(t *testing.T, storeDir string)
		// wantRedelivered holds the expected redelivered flags of two messages. The first message was delivered before
		// the restart, and the second was not.
		wantRedelivered [2]bool
	}{
		{"clean stop", func(*testing.T, string) {}, [2]bool{true, false}},
		{"crash", simulateCrash, [2]bool{true, true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			storeDir := natstest.StoreDir(t)
			srv := startNode(t, withStoreDir(storeDir))
			c := srv.dial()
			c.sendConfirmed("/queue/marks", numberedBodies(2, 0)...)
			c.subscribe("/queue/marks", "client", "prefetch-count", "1")
			c.expectSequence(0, 0)
			srv.stopAndExpectClose(c)
			tt.prepareStore(t, storeDir)
			for _, failure := range startFailures {
				if err := failure.start(t, rig.Config(storeDir)); err == nil {
					t.Fatalf("%s: the start did not fail", failure.name)
				}
			}
			srv = startNode(t, withStoreDir(storeDir))
			consumer := srv.dial()
			consumer.subscribe("/queue/marks", "client")
			for i, want := range tt.wantRedelivered {
				f := consumer.ExpectFrame("MESSAGE")
				if got := f.Get("redelivered") == "true"; messageNumber(t, f) != i || got != want {
					t.Errorf("%s: want message %d with redelivered %t", f, i, want)
				}
			}
		})
	}
}

// withStoreDir returns a function that sets the store directory of a configuration.
func withStoreDir(dir string) func(*connector.Config) {
	return func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir }
}

// watermarksFile is the file in the store directory that records which messages were delivered.
const watermarksFile = "natstomp-marks.json"

// simulateCrash edits the watermarks file so that it looks as if the process had been killed.
func simulateCrash(t *testing.T, storeDir string) {
	t.Helper()
	path := filepath.Join(storeDir, watermarksFile)
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	uncleanShutdownJSON := strings.Replace(string(text), `"clean":true`, `"clean":false`, 1)
	if uncleanShutdownJSON == string(text) {
		t.Fatalf("the stop was not clean: %s", text)
	}
	if err := os.WriteFile(path, []byte(uncleanShutdownJSON), 0o600); err != nil {
		t.Fatal(err)
	}
}

// tryStart starts a server and returns the error from Start. If the start succeeds, it shuts the server down again.
func tryStart(ctx context.Context, t *testing.T, cfg connector.Config) error {
	t.Helper()
	s, err := connector.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	if err = s.Start(ctx); err == nil {
		// The error is ignored, because the caller expects Start to fail and will fail the test anyway.
		_ = s.Shutdown(ctx)
	}
	return err
}
