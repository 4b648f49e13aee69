package fsync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestAIOSkipsUnsyncableFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(dir, "1.blk")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	var a aio
	defer a.close()
	a.submit([]string{file})
	if synced, err := a.await(); len(synced) == 0 && err == nil {
		t.Skip("the kernel does not support fdatasync through io_submit")
	}
	for _, tt := range []struct {
		paths []string
		want  []int
	}{
		{nil, nil},
		{[]string{file, filepath.Join(dir, "missing"), file}, []int{0, 2}},
		{[]string{os.DevNull, file}, nil},
		{[]string{file, os.DevNull, file}, []int{0}},
	} {
		a.submit(tt.paths)
		got, err := a.await()
		if slices.Sort(got); err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%v: got %v, %v, want %v", tt.paths, got, err, tt.want)
		}
	}
}

// TestRoundOverManyStreams checks that one round of syncs writes several streams to disk before it runs the callbacks
// passed to Wait. Three streams have data appended to their newest block file, one has new block files, and one is
// unchanged.
func TestRoundOverManyStreams(t *testing.T) {
	t.Parallel()
	js, store := startServer(t)
	s := &Syncer{dir: store, expectsMorePubAcks: expectNoMorePubAcks, lookupStream: newStreamLookup(js), streams: map[string]*stream{}, waiters: map[string][]func(error){}}
	defer s.aio.close()
	names := make([]string, 5)
	for i := range names {
		names[i] = fmt.Sprint("Q", i)
		createQueue(t, js, names[i])
		publish(t, js, names[i], 1, 100)
		// Give the directories an old modification time. The Syncer does not trust its cached listing of a recently
		// modified directory, and would read the directory again at every sync.
		for _, sub := range []string{"", "msgs", "obs"} {
			if err := os.Chtimes(filepath.Join(store, globalStreamsDir, names[i], sub), time.Time{}, time.Now().Add(-time.Hour)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Sync(); err != nil {
		t.Fatal(err)
	}
	for _, name := range names[2:] {
		publish(t, js, name, 3, 100)
	}
	publish(t, js, names[1], 1000, 10_000)
	var notified []string
	for _, name := range names {
		s.Wait(name, func(err error) {
			notified = append(notified, name)
			if files := s.unsyncedFiles(t, name); err != nil || len(files) > 0 {
				t.Errorf("%s: got error %v and unsynced files %v", name, err, files)
			}
		})
	}
	s.runRound()
	if slices.Sort(notified); !slices.Equal(notified, names) {
		t.Errorf("%v were notified, want %v", notified, names)
	}
}
