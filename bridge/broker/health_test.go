package broker_test

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// TestFaultOfTheStore takes the directory of a stream away, which is to the server what a full disk is.
func TestFaultOfTheStore(t *testing.T) {
	cfg := testConfig(t)
	b := start(t, cfg)
	defer stop(t, b, nil)
	for _, name := range []string{"A", "B"} {
		if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}}); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	reports, ended := make(chan error), make(chan struct{})
	go func() {
		defer close(ended)
		b.WatchStore(ctx, time.Second, func(err error) { reports <- err })
	}()
	if err := <-reports; err != nil {
		t.Errorf("a good store: got %v, want nil", err)
	}
	found, err := filepath.Glob(filepath.Join(cfg.Embedded.StoreDir, "jetstream", "*", "streams", "A", "msgs"))
	if err != nil || len(found) != 1 {
		t.Fatalf("the directories of A's messages: got %q (%v), want one", found, err)
	}
	if err := os.Rename(found[0], found[0]+".away"); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(found[0], nil, 0o600); err != nil {
		t.Fatal(err)
	}
	// The server calls the directory of a deleted stream so while it removes its files, which may take long.
	if err := os.Mkdir(filepath.Join(found[0], "..", "..", ".GONE"), 0o700); err != nil {
		t.Fatal(err)
	}
	body := make([]byte, 1<<20)
	for range 64 { // The next file of messages is made after some of them.
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		_, err = b.JS.Publish(ctx, "A", body, jetstream.WithRetryAttempts(0))
		cancel()
		if err != nil {
			break
		}
	}
	if err == nil {
		t.Fatal("a stream without a directory takes everything")
	}
	for deadline := time.Now().Add(30 * time.Second); ; {
		fault := <-reports
		if fault != nil && strings.Contains(fault.Error(), "GONE") {
			t.Fatalf("got %v, want nothing about a stream that was deleted", fault)
		}
		if errors.Is(fault, broker.ErrStore) && strings.Contains(fault.Error(), "A' write error") {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("got %v, want the write error of A", fault)
		}
		// A failed write is not answered, so the time-out above may have been a stall, before the file was full.
		if err := b.Data.Publish("A", body); err != nil {
			t.Fatal(err)
		}
	}
	cancel()
	for open := true; open; {
		select {
		case fault := <-reports:
			if fault == nil {
				t.Error("A is said to be well again")
			}
		case <-ended:
			open = false
		}
	}
	if _, err := b.JS.Publish(t.Context(), "B", body); err != nil {
		t.Errorf("the other stream: %v", err)
	}
}
