package fsync

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

func TestAIOLeavesOutWhatItCannotSync(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "1.blk")
	if err := os.WriteFile(file, []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	var a aio
	defer a.close()
	a.submit([]string{file})
	if synced, err := a.await(); len(synced) == 0 && err == nil {
		t.Skip("the kernel takes no such calls")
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

// Of most streams the newest block grows; one gets further blocks, one nothing.
func TestRoundOverManyStreams(t *testing.T) {
	js, store := serve(t)
	s := &Syncer{dir: store, more: never, lookup: lookupIn(js), streams: map[string]*stream{}, waiting: map[string][]func(error){}}
	defer s.aio.close()
	names := make([]string, 5)
	for i := range names {
		names[i] = fmt.Sprint("Q", i)
		queue(t, js, names[i])
		publish(t, js, names[i], 1, 100)
		for _, sub := range []string{"", "msgs", "obs"} { // Else the names in them are read each time.
			if err := os.Chtimes(filepath.Join(store, own, names[i], sub), time.Time{}, time.Now().Add(-time.Hour)); err != nil {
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
	var told []string
	for _, name := range names {
		s.Wait(name, func(err error) {
			told = append(told, name)
			if files := s.missing(t, name); err != nil || len(files) > 0 {
				t.Errorf("%s is told %v before %v are on disk", name, err, files)
			}
		})
	}
	s.round()
	if slices.Sort(told); !slices.Equal(told, names) {
		t.Errorf("%v were told, want %v", told, names)
	}
}
