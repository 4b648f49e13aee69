//go:build linux

package powercut

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// writeImage writes content to a sparse file in dir and returns the file's path.
func writeImage(t *testing.T, dir string, content []byte) (file string) {
	t.Helper()
	file = filepath.Join(dir, "image")
	f, err := os.Create(file)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := f.Truncate(int64(len(content))); err != nil {
		t.Fatal(err)
	}
	const chunkSize = 1 << 16
	zeros := make([]byte, chunkSize)
	for offset := 0; offset < len(content); offset += chunkSize {
		if chunk := content[offset:min(offset+chunkSize, len(content))]; !bytes.Equal(chunk, zeros[:len(chunk)]) {
			if _, err := f.WriteAt(chunk, int64(offset)); err != nil {
				t.Fatal(err)
			}
		}
	}
	return file
}
