//go:build linux

package powercut

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/evidence"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/testserver"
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

// keepIfFailed adds a disk image, as it was before srv started on it, to the evidence of a failed test.
func keepIfFailed(t *testing.T, content []byte, srv *testserver.Server) {
	t.Helper()
	if t.Failed() {
		dir := natstest.StoreDir(t)
		writeImage(t, dir, content)
		evidence.SaveLog(t, dir, srv.Log())
	}
}
