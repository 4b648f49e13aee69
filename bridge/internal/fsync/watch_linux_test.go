package fsync

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sys/unix"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// startWithIdleQueue starts a server with the queue Q, which holds three messages, and a Syncer that considers Q idle.
func startWithIdleQueue(t *testing.T) (*Syncer, jetstream.JetStream) {
	t.Helper()
	js, dir := startServer(t)
	s := startSyncer(dir, expectNoMorePubAcks, newStreamLookup(js))
	t.Cleanup(func() { must(t, s.Stop()) })
	createQueue(t, js, "Q")
	publish(t, js, "Q", 3, 100)
	s.waitUntilIdle(t)
	return s, js
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// waitUntilIdle syncs the store until the Syncer considers all streams idle.
func (s *Syncer) waitUntilIdle(t *testing.T) {
	t.Helper()
	poll.True(t, "all streams are idle", func() bool {
		must(t, s.Sync())
		s.backgroundMu.Lock()
		defer s.backgroundMu.Unlock()
		s.watcher.readChanges()
		return s.isStreamListCurrent.Load() && len(s.selectStreams(func(st *trackedStream) bool { return !st.isIdle.Load() })) == 0
	})
}

// checkSyncCovers calls Sync and checks that no file of the stream is left unsynced.
func (s *Syncer) checkSyncCovers(t *testing.T, name string) {
	t.Helper()
	must(t, s.Sync())
	if files := s.unsyncedFiles(t, name); len(files) > 0 {
		t.Errorf("%v of stream %s were not synced", files, name)
	}
}

func (s *Syncer) tracker(name string) *trackedStream {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.streams[globalAccountStreamsDir+name]
}

// TestIdleStreamIsNotTouched holds the idle stream's lock, so any attempt by the Syncer to check its files would block.
func TestIdleStreamIsNotTouched(t *testing.T) {
	t.Parallel()
	s, js := startWithIdleQueue(t)
	idleStream := s.tracker("Q")
	idleStream.mu.Lock()
	defer idleStream.mu.Unlock()
	createQueue(t, js, "BUSY")
	publish(t, js, "BUSY", 1, 100)
	result := make(chan error, 1)
	go func() { result <- s.Sync() }()
	select {
	case err := <-result:
		must(t, err)
	case <-time.After(poll.Timeout):
		t.Fatal("Sync waits for the idle stream")
	}
	if files := s.unsyncedFiles(t, "BUSY"); len(files) > 0 {
		t.Errorf("%v of the new stream were not synced", files)
	}
}

// TestChangeToIdleStreamIsSynced changes an idle stream through a native client, so the Syncer is told nothing. It then
// checks that the stream is still watched.
func TestChangeToIdleStreamIsSynced(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*testing.T, jetstream.JetStream, jetstream.Stream){
		"publish": func(t *testing.T, js jetstream.JetStream, _ jetstream.Stream) { publish(t, js, "Q", 1, 100) },
		"ack": func(t *testing.T, _ jetstream.JetStream, st jetstream.Stream) {
			c, err := st.Consumer(t.Context(), "d")
			must(t, err)
			consume(t, c, 3)
			waitUntilEmpty(t, st)
		},
		"purge": func(t *testing.T, _ jetstream.JetStream, st jetstream.Stream) { must(t, st.Purge(t.Context())) },
		"new configuration": func(t *testing.T, js jetstream.JetStream, st jetstream.Stream) {
			cfg := st.CachedInfo().Config
			cfg.Description = "updated"
			_, err := js.UpdateStream(t.Context(), cfg)
			must(t, err)
		},
		"recreated stream": func(t *testing.T, js jetstream.JetStream, _ jetstream.Stream) {
			must(t, js.DeleteStream(t.Context(), "Q"))
			createQueue(t, js, "Q")
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, js := startWithIdleQueue(t)
			st, err := js.Stream(t.Context(), "Q")
			must(t, err)
			change(t, js, st)
			s.checkSyncCovers(t, "Q")
			s.waitUntilIdle(t)
			publish(t, js, "Q", 1, 100)
			s.checkSyncCovers(t, "Q")
		})
	}
}

func waitUntilEmpty(t *testing.T, st jetstream.Stream) {
	t.Helper()
	poll.True(t, "the stream is empty", func() bool {
		info, err := st.Info(t.Context())
		must(t, err)
		return info.State.Msgs == 0
	})
}

func TestNewConsumerOfIdleStreamIsSynced(t *testing.T) {
	t.Parallel()
	s, js := startWithIdleQueue(t)
	must(t, js.DeleteConsumer(t.Context(), "Q", "d"))
	s.waitUntilIdle(t)
	_, err := js.CreateConsumer(t.Context(), "Q", jetstream.ConsumerConfig{Durable: "new", AckPolicy: jetstream.AckExplicitPolicy})
	must(t, errors.Join(err, s.Sync()))
	s.checkConsumerFilesSynced(t, "new", "meta.inf", "meta.sum")
}

func (s *Syncer) checkConsumerFilesSynced(t *testing.T, consumer string, fileNames ...string) {
	t.Helper()
	st := s.tracker("Q")
	st.mu.Lock()
	defer st.mu.Unlock()
	for _, name := range fileNames {
		if d := st.consumerDirsByName[consumer]; d == nil || d.infoAtLastSync[name] == nil {
			t.Errorf("the file %s of consumer %s was not synced", name, consumer)
		}
	}
}

// TestSlowlyCreatedConsumerIsSynced syncs after each step in which JetStream creates a consumer. Only the first step
// changes the directory of all consumers.
func TestSlowlyCreatedConsumerIsSynced(t *testing.T) {
	t.Parallel()
	s, _ := startWithIdleQueue(t)
	dir := s.makeConsumerDir(t, "new", 5*time.Second)
	must(t, s.Sync())
	for _, name := range []string{"meta.inf", "meta.sum"} {
		must(t, errors.Join(os.WriteFile(filepath.Join(dir, name), []byte("x"), 0o600), s.Sync()))
		s.checkConsumerFilesSynced(t, "new", name)
	}
	s.waitUntilIdle(t)
}

// TestAbandonedConsumerLeavesStreamIdle covers the empty directory that a crash during the creation of a consumer
// leaves behind.
func TestAbandonedConsumerLeavesStreamIdle(t *testing.T) {
	t.Parallel()
	s, _ := startWithIdleQueue(t)
	s.makeConsumerDir(t, "abandoned", maxConsumerCreationTime)
	s.waitUntilIdle(t)
}

// makeConsumerDir creates an empty directory for a consumer of Q, and dates that change back by age.
func (s *Syncer) makeConsumerDir(t *testing.T, consumer string, age time.Duration) (dir string) {
	t.Helper()
	dir, createdAt := filepath.Join(s.tracker("Q").dir, consumersDirName, consumer), time.Now().Add(-age)
	must(t, errors.Join(os.Mkdir(dir, 0o700), os.Chtimes(dir, createdAt, createdAt), os.Chtimes(filepath.Dir(dir), createdAt, createdAt)))
	return dir
}

func TestNativePublishIsSyncedInBackground(t *testing.T) {
	t.Parallel()
	s, js := startWithIdleQueue(t)
	publish(t, js, "Q", 1, 100)
	poll.Until(t, func() error {
		if files := s.unsyncedFiles(t, "Q"); len(files) > 0 {
			return fmt.Errorf("%v were not synced", files)
		}
		return nil
	})
}

// TestForgottenStreamIsFoundAgain covers a call of ForgetStream that arrives after the stream has been recreated.
func TestForgottenStreamIsFoundAgain(t *testing.T) {
	t.Parallel()
	s, js := startWithIdleQueue(t)
	s.ForgetStream("Q")
	publish(t, js, "Q", 1, 100)
	s.checkSyncCovers(t, "Q")
}

// newPipeWatcher returns a changeWatcher that has a pipe in place of its inotify instance, and the other end of that
// pipe. Adding a watch to it fails. The caller must close the changeWatcher.
func newPipeWatcher(t *testing.T) (changeWatcher, *os.File) {
	t.Helper()
	var pipe [2]int
	must(t, unix.Pipe2(pipe[:], unix.O_NONBLOCK|unix.O_CLOEXEC))
	events := os.NewFile(uintptr(pipe[1]), "pipe")
	t.Cleanup(func() { must(t, events.Close()) })
	return changeWatcher{fd: pipe[0], flagsByWatch: make(map[int]*atomic.Bool)}, events
}

func TestStreamsAreSyncedWithoutWatches(t *testing.T) {
	t.Parallel()
	s, js := startWithIdleQueue(t)
	watcher, _ := newPipeWatcher(t)
	s.backgroundMu.Lock()
	s.watcher.close()
	s.watcher = watcher
	s.backgroundMu.Unlock()
	for range 2 {
		publish(t, js, "Q", 1, 100)
		s.checkSyncCovers(t, "Q")
	}
	createQueue(t, js, "NEW")
	s.checkSyncCovers(t, "NEW")
}

// TestDroppedEventsCountAsChanges feeds the watcher the event with which the kernel reports a full event queue.
func TestDroppedEventsCountAsChanges(t *testing.T) {
	t.Parallel()
	w, events := newPipeWatcher(t)
	defer w.close()
	var unchanged atomic.Bool
	unchanged.Store(true)
	w.flagsByWatch[1] = &unchanged
	must(t, binary.Write(events, binary.NativeEndian, unix.InotifyEvent{Wd: -1, Mask: unix.IN_Q_OVERFLOW}))
	w.readChanges()
	if unchanged.Load() {
		t.Error("the directory still counts as unchanged")
	}
}
