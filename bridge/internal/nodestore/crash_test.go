package nodestore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestEndOfEncryptedStream checks when an encrypted stream is known to have kept its last sequence.
func TestEndOfEncryptedStream(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		blockSizes []int
		isKnown    bool
	}{
		"one block":               {[]int{60}, true},
		"a message in the newest": {[]int{60, 100}, true},
		"perhaps only tombstones": {[]int{100, 60}, false},
		"an empty newest block":   {[]int{100, 0}, false},
	} {
		dir := t.TempDir()
		streamDir := filepath.Join(dir, "jetstream", "$G", "streams", "S")
		err := errors.Join(os.MkdirAll(streamDir+"/msgs", 0o700), os.WriteFile(streamDir+"/meta.key", nil, 0o600))
		for i, size := range tt.blockSizes {
			err = errors.Join(err, os.WriteFile(blockPath(streamDir, i+1), bytes.Repeat([]byte("?"), size), 0o600))
		}
		endKnownSince, prepareErr := PrepareAfterCrash(dir)
		if _, isKnown := endKnownSince["S"]; isKnown != tt.isKnown || err != nil || prepareErr != nil {
			t.Errorf("%s: got %t, %v; want %t", name, isKnown, errors.Join(err, prepareErr), tt.isKnown)
		}
	}
}
