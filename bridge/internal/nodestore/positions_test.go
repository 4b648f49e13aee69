package nodestore

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"
)

func TestWritePositions(t *testing.T) {
	t.Parallel()
	const description = `{"Created":"2030-01-01T00:00:00Z"}`
	createdAt := time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC).UnixNano()
	older := encodeConsumerState(1, 1)
	noted := encodeConsumerState(2, 2)
	newer := encodeConsumerState(3, 3)
	for name, tt := range map[string]struct {
		description string
		saved, want []byte
	}{
		"file is behind":     {description, older, noted},
		"file is empty":      {description, nil, noted},
		"file is ahead":      {description, newer, newer},
		"recreated consumer": {`{"Created":"2031-01-01T00:00:00Z"}`, older, older},
		"damaged settings":   {"?", older, older},
	} {
		dir := t.TempDir()
		consumerDir := filepath.Join(streamPath(dir, "S"), "obs", "d_a")
		path := filepath.Join(consumerDir, "o.dat")
		if err := errors.Join(os.MkdirAll(consumerDir, 0o700), os.WriteFile(path, tt.saved, 0o600),
			os.WriteFile(filepath.Join(consumerDir, "meta.inf"), []byte(tt.description), 0o600)); err != nil {
			t.Fatal(err)
		}
		err := WritePositions(dir, []Position{{"S", "d_a", createdAt, noted}, {"S", "d_deleted", createdAt, noted}})
		if got, _ := os.ReadFile(path); !bytes.Equal(got, tt.want) || err != nil {
			t.Errorf("%s: got the position %v and the error %v, want %v", name, got, err, tt.want)
		}
	}
}
