package fsync

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
)

// TestFindGaps damages the blocks that a real server has written, so it also detects a change of the file format.
func TestFindGaps(t *testing.T) {
	t.Parallel()
	js, original := startServer(t)
	createQueue(t, js, "Q")
	const bodyBytes = 1_000_000 // Four messages fit into a block, so the blocks start at the sequences 1, 5 and 9.
	for range 10 {
		if _, err := js.PublishMsg(t.Context(), &nats.Msg{Subject: "Q", Header: nats.Header{"a": {"b"}}, Data: make([]byte, bodyBytes)}); err != nil {
			t.Fatal(err)
		}
	}
	const removed = -1
	for name, tt := range map[string]struct {
		sizes map[string]int64
		want  []uint64
	}{
		"intact":                 {nil, nil},
		"end of the last block":  {map[string]int64{"3.blk": bodyBytes * 3 / 2}, nil},
		"part of a message":      {map[string]int64{"2.blk": bodyBytes * 4}, []uint64{9}},
		"whole block":            {map[string]int64{"2.blk": 0}, []uint64{9}},
		"two blocks":             {map[string]int64{"1.blk": bodyBytes * 2, "2.blk": bodyBytes * 2}, []uint64{5, 9}},
		"before an empty block":  {map[string]int64{"1.blk": bodyBytes * 2, "3.blk": 0}, []uint64{5}},
		"before complete blocks": {map[string]int64{"1.blk": bodyBytes * 2}, []uint64{5}},
		"consumed block":         {map[string]int64{"2.blk": removed}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			dir, blocks := t.TempDir(), filepath.Join(globalAccountStreamsDir, "Q", blockDirName)
			err := os.CopyFS(filepath.Join(dir, blocks), os.DirFS(filepath.Join(original, blocks)))
			for block, size := range tt.sizes {
				if path := filepath.Join(dir, blocks, block); size == removed {
					err = errors.Join(err, os.Remove(path))
				} else {
					err = errors.Join(err, os.Truncate(path, size))
				}
			}
			isPlain := func(string, int, []byte) bool { return true }
			if got := FindGaps(dir, isPlain)["Q"]; err != nil || !slices.Equal(got, tt.want) {
				t.Errorf("got %v and the error %v, want %v", got, err, tt.want)
			}
		})
	}
}
