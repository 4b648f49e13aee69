package broker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestWatchStoreReportsStreamWriteError checks that WatchStore reports a stream that cannot be written, and that other
// streams keep working. The test removes the stream's directory, which has the same effect on the server as a full
// disk.
func TestWatchStoreReportsStreamWriteError(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		cfg := diskConfig(t, config.DurabilityOS)
		b := startBroker(t, cfg)
		defer stopBroker(t, b, nil)
		for _, name := range []string{"A", "B"} {
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}}); err != nil {
				t.Fatal(err)
			}
		}
		healthReports := make(chan error, 100)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		go b.WatchStore(ctx, time.Second, func(err error) { healthReports <- err })
		if err := <-healthReports; err != nil {
			t.Errorf("a healthy store: got %v, want nil", err)
		}
		messageDirs, err := filepath.Glob(filepath.Join(cfg.Embedded.StoreDir, "jetstream", "*", "streams", "A", "msgs"))
		if err != nil || len(messageDirs) != 1 {
			t.Fatalf("the directories of A's messages: got %q (%v), want one", messageDirs, err)
		}
		if err := os.Rename(messageDirs[0], messageDirs[0]+".away"); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(messageDirs[0], nil, 0o600); err != nil {
			t.Fatal(err)
		}
		// Simulate a deleted stream whose files are still being removed. The server renames the directory of such a
		// stream to a name with a leading dot. WatchStore must not report it.
		if err := os.Mkdir(filepath.Join(messageDirs[0], "..", "..", ".GONE"), 0o700); err != nil {
			t.Fatal(err)
		}
		// Neither must it report a stream whose creation takes long.
		if err := os.Mkdir(filepath.Join(messageDirs[0], "..", "..", "SLOW"), 0o700); err != nil {
			t.Fatal(err)
		}
		body := make([]byte, 1<<20)
		// Publish until the current block file is full. The server then fails to create the next block in the removed
		// directory.
		for range 64 {
			if _, err = b.JS.Publish(t.Context(), "A", body, jetstream.WithRetryAttempts(0)); err != nil {
				break
			}
		}
		if err == nil {
			t.Fatal("a stream without a directory accepted all messages")
		}
		// WatchStore reports once a second, and checks the streams every 5 s. Two checks must find the error.
		for second := 1; second <= 15; second++ {
			err := <-healthReports
			text := fmt.Sprint(err)
			if strings.Contains(text, "GONE") || strings.Contains(text, "SLOW") {
				t.Fatalf("got %v, want no error about a stream that is being created or deleted", err)
			}
			if isReported := errors.Is(err, broker.ErrStoreUnavailable) && strings.Contains(text, "A' write error"); isReported != (second >= 10) {
				t.Fatalf("got %v after %d s, want the write error of A from 10 s on", err, second)
			}
		}
		if _, err := b.JS.Publish(t.Context(), "B", body); err != nil {
			t.Errorf("the other stream: %v", err)
		}
	})
}
