package fsync

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, natstest.KnownLeaks...) }

// startServer starts a server that does not sync its files, and returns its JetStream API and its "jetstream"
// directory.
func startServer(t *testing.T) (jetstream.JetStream, string) {
	t.Helper()
	dir := t.TempDir()
	srv := natstest.Start(t, &server.Options{
		DontListen: true, JetStream: true, StoreDir: dir, SyncInterval: time.Hour,
		JetStreamMaxStore: 1 << 40, JetStreamMaxMemory: 1 << 30,
	})
	_, js := natstest.Connect(t, "", nats.InProcessServer(srv))
	return js, filepath.Join(dir, "jetstream")
}

func createQueue(t *testing.T, js jetstream.JetStream, name string) jetstream.Consumer {
	t.Helper()
	_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{name}, Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		t.Fatal(err)
	}
	c, err := js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: "d", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: -1})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func expectNoMorePubAcks() bool { return false }

// newStreamLookup returns a StreamLookupFunc for a server that has only file streams.
func newStreamLookup(js jetstream.JetStream) StreamLookupFunc {
	return func(name string) (StreamKind, error) {
		_, err := js.Stream(context.Background(), name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			return NoStream, nil
		}
		return FileStream, err
	}
}

// waitForSync is the blocking form of Syncer.NotifyWhenSynced.
func (s *Syncer) waitForSync(name string) error {
	result := make(chan error, 1)
	s.NotifyWhenSynced(name, func(err error) { result <- err })
	return <-result
}

// unsyncedFiles lists the files of a stream that have changed since their last sync.
func (s *Syncer) unsyncedFiles(t *testing.T, name string) (files []string) {
	t.Helper()
	s.mu.Lock()
	st := s.trackStream(globalAccountStreamsDir + name)
	s.mu.Unlock()
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, d := range []*trackedDir{&st.configDir, &st.blockDir} {
		entries, err := os.ReadDir(d.path)
		if err != nil {
			t.Fatal(err)
		}
		for _, entry := range entries {
			if !d.shouldSync(entry.Name()) {
				continue // The Syncer ignores this file, and JetStream may remove it at any time.
			}
			info, err := entry.Info()
			if err != nil {
				t.Fatal(err)
			}
			if !isUnchanged(info, d.infoAtLastSync[entry.Name()]) {
				files = append(files, entry.Name())
			}
		}
	}
	return files
}

func publish(t *testing.T, js jetstream.JetStream, name string, count, bodySize int) {
	t.Helper()
	for range count {
		if _, err := js.PublishAsync(name, make([]byte, bodySize)); err != nil {
			t.Fatal(err)
		}
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-time.After(poll.Timeout):
		t.Fatal("JetStream sent no PubAcks")
	}
}

func TestEverythingAcknowledgedIsSynced(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	s := startSyncer(dir, expectNoMorePubAcks, newStreamLookup(js))
	defer s.Stop()
	c := createQueue(t, js, "Q")
	checkAllSynced := func(stepName string) {
		t.Helper()
		if err := s.waitForSync("Q"); err != nil {
			t.Fatalf("%s: %v", stepName, err)
		}
		if files := s.unsyncedFiles(t, "Q"); len(files) > 0 {
			t.Errorf("%s: %v have changed since", stepName, files)
		}
	}
	checkAllSynced("a new stream")
	for range 20 {
		publish(t, js, "Q", 3, 100)
		checkAllSynced("a few messages")
	}
	publish(t, js, "Q", 1000, 10_000)
	checkAllSynced("several blocks")
	consume(t, c, 900) // Every tenth message remains, which makes JetStream compact the blocks.
	publish(t, js, "Q", 1, 100)
	checkAllSynced("after acks")
	st, err := js.Stream(t.Context(), "Q")
	if err != nil {
		t.Fatal(err)
	}
	if err := st.Purge(t.Context()); err != nil {
		t.Fatal(err)
	}
	publish(t, js, "Q", 5, 100)
	checkAllSynced("after a purge")
	if err := js.DeleteStream(t.Context(), "Q"); err != nil {
		t.Fatal(err)
	}
	if err := s.waitForSync("Q"); err != nil {
		t.Errorf("a deleted stream: %v", err)
	}
	createQueue(t, js, "Q")
	publish(t, js, "Q", 5, 100)
	checkAllSynced("after recreating the stream")
}

// consume fetches count messages and acks nine out of ten.
func consume(t *testing.T, c jetstream.Consumer, count int) {
	t.Helper()
	batch, err := c.Fetch(count, jetstream.FetchMaxWait(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for m := range batch.Messages() {
		if n++; n%10 == 0 {
			continue
		}
		if err := m.DoubleAck(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if n != count {
		t.Fatalf("got %d messages, want %d", n, count)
	}
}

func TestConcurrentWaiters(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	s, err := New(dir, expectNoMorePubAcks, newStreamLookup(js))
	if err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	for q := range 5 {
		name := fmt.Sprint("Q", q)
		createQueue(t, js, name)
		for range 20 {
			wg.Go(func() {
				if _, err := js.Publish(t.Context(), name, []byte("x")); err != nil {
					t.Error(err)
				}
				if err := s.waitForSync(name); err != nil {
					t.Error(err)
				}
			})
		}
	}
	wg.Wait()
	if err := s.Stop(); err != nil {
		t.Error(err)
	}
	if err := s.waitForSync("Q0"); !errors.Is(err, ErrStopped) {
		t.Errorf("after Stop: got %v, want %v", err, ErrStopped)
	}
}

// TestFailedSyncIsPermanent checks that after one failed sync all later waits fail. A device cannot be synced, so a
// symlink to /dev/null simulates a failing disk.
func TestFailedSyncIsPermanent(t *testing.T) {
	t.Parallel()
	js, dir := startServer(t)
	s, err := New(dir, expectNoMorePubAcks, newStreamLookup(js))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"Q", "OTHER"} {
		createQueue(t, js, name)
		if err := s.waitForSync(name); err != nil {
			t.Fatal(err)
		}
	}
	unsyncableBlock := filepath.Join(dir, globalAccountStreamsDir+"Q", "msgs", "0.blk")
	if err := os.Symlink(os.DevNull, unsyncableBlock); err != nil {
		t.Fatal(err)
	}
	if err := s.waitForSync("Q"); !errors.Is(err, ErrSyncFailed) || !strings.Contains(err.Error(), "0.blk") {
		t.Errorf("got %v, want %v with the file", err, ErrSyncFailed)
	}
	if err := os.Remove(unsyncableBlock); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"Q", "OTHER"} {
		if err := s.waitForSync(name); !errors.Is(err, ErrSyncFailed) {
			t.Errorf("%s after a failed sync: got %v, want %v", name, err, ErrSyncFailed)
		}
	}
	if err := s.Stop(); !errors.Is(err, ErrSyncFailed) {
		t.Errorf("Stop: got %v, want %v", err, ErrSyncFailed)
	}
}

func TestMissingStoreDirectoryFails(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "jetstream")
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s, err := New(dir, expectNoMorePubAcks, func(string) (StreamKind, error) { return MemoryStream, nil })
	if err != nil {
		t.Fatal(err)
	}
	defer s.Stop()
	if err := s.waitForSync("IN_MEMORY"); err != nil {
		t.Errorf("a stream without files: %v", err)
	}
	if err := os.Remove(dir); err != nil {
		t.Fatal(err)
	}
	if err := s.waitForSync("Q"); !errors.Is(err, ErrSyncFailed) {
		t.Errorf("without the store directory: got %v, want %v", err, ErrSyncFailed)
	}
}

// TestMissingFiles checks what happens when a stream's block files are missing. The sync must fail for a file stream,
// and succeed if the server reports a memory stream or a deleted stream.
func TestMissingFiles(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name      string
		kind      StreamKind
		lookupErr error
		isPurging bool // if true, the missing block file is created during the stream lookup, as after a purge
		want      error
	}{
		{name: "file stream", kind: FileStream, want: errFilesNotFound},
		{name: "failed lookup", kind: NoStream, lookupErr: nats.ErrTimeout, want: errFilesNotFound},
		{name: "purge in progress", kind: FileStream, isPurging: true},
		{name: "memory stream", kind: MemoryStream},
		{name: "deleted stream", kind: NoStream},
	} {
		t.Run(tt.name, func(t *testing.T) {
			storeDir := t.TempDir()
			blockDir := filepath.Join(storeDir, globalAccountStreamsDir, "Q", "msgs")
			if err := errors.Join(os.MkdirAll(blockDir, 0o700), os.WriteFile(filepath.Join(blockDir, "1.key"), nil, 0o600)); err != nil {
				t.Fatal(err)
			}
			s := startSyncer(storeDir, expectNoMorePubAcks, func(string) (StreamKind, error) {
				if tt.isPurging {
					return tt.kind, os.WriteFile(filepath.Join(blockDir, "2.blk"), nil, 0o600)
				}
				return tt.kind, tt.lookupErr
			})
			if err := s.waitForSync("Q"); !errors.Is(err, tt.want) {
				t.Errorf("got %v, want %v", err, tt.want)
			}
			if err := s.Stop(); err != nil {
				t.Errorf("Stop: %v", err)
			}
		})
	}
}

func TestDropPageCacheKeepsDirtyData(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	want := bytes.Repeat([]byte("text"), 100_000)
	if err := os.WriteFile(filepath.Join(dir, "1.blk"), want, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := DropPageCache(dir); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(filepath.Join(dir, "1.blk")); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file has lost its unsynced data: %v", err)
	}
}
