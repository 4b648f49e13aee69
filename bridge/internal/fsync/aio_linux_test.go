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
	var a asyncSyncer
	defer a.close()
	a.submitSyncs([]string{file}, true)
	if syncedIndexes, err := a.awaitSyncs(); len(syncedIndexes) == 0 && err == nil {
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
		a.submitSyncs(tt.paths, false)
		got, err := a.awaitSyncs()
		if slices.Sort(got); err != nil || !slices.Equal(got, tt.want) {
			t.Errorf("%v: got %v, %v, want %v", tt.paths, got, err, tt.want)
		}
	}
}

// TestRoundOverManyStreams checks that one round of syncs writes several streams to disk before it runs the callbacks
// passed to NotifyWhenSynced. Three streams have data appended to their newest block file, one has new block files, and
// one is unchanged.
func TestRoundOverManyStreams(t *testing.T) {
	t.Parallel()
	js, store := startServer(t)
	s := newSyncer(store, expectNoMorePubAcks, newStreamLookup(js))
	defer s.compactionGuard.close()
	defer s.asyncSyncer.close()
	streamNames := make([]string, 5)
	for i := range streamNames {
		streamNames[i] = fmt.Sprint("Q", i)
		createQueue(t, js, streamNames[i])
		publish(t, js, streamNames[i], 1, 100)
		// Give the directories an old modification time. The Syncer does not trust its cached listing of a recently
		// modified directory, and would read the directory again at every sync.
		for _, sub := range []string{"", "msgs", "obs"} {
			if err := os.Chtimes(filepath.Join(store, globalAccountStreamsDir, streamNames[i], sub), time.Time{}, time.Now().Add(-time.Hour)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := s.Sync(); err != nil {
		t.Fatal(err)
	}
	for _, name := range streamNames[2:] {
		publish(t, js, name, 3, 100)
	}
	publish(t, js, streamNames[1], 1000, 10_000)
	var notifiedStreams []string
	for _, name := range streamNames {
		s.NotifyWhenSynced(name, func(err error) {
			notifiedStreams = append(notifiedStreams, name)
			if files := s.unsyncedFiles(t, name); err != nil || len(files) > 0 {
				t.Errorf("%s: got error %v and unsynced files %v", name, err, files)
			}
		})
	}
	s.syncStreamsWithWaiters()
	if slices.Sort(notifiedStreams); !slices.Equal(notifiedStreams, streamNames) {
		t.Errorf("%v were notified, want %v", notifiedStreams, streamNames)
	}
}
