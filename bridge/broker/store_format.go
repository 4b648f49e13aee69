package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// storeFormat changes when an older natstomp would misread the store directory. storeFormatFile holds the number.
	storeFormat     = 2
	storeFormatFile = "natstomp-format"
)

// CheckStoreFormat returns an error if the store directory dir holds data that this version cannot read. It writes
// nothing. A directory that is missing or has no data is accepted.
func CheckStoreFormat(dir string) error {
	text, err := os.ReadFile(filepath.Join(dir, storeFormatFile))
	format, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
	switch {
	case errors.Is(err, fs.ErrNotExist):
		if data, _ := fs.Glob(os.DirFS(dir), "jetstream/*/*"); len(data) > 0 { // The pattern is valid.
			return fmt.Errorf("the data directory %s has data but no file %s, so it is incomplete or was not written by "+
				"a release of natstomp; use an empty directory", dir, storeFormatFile)
		}
	case err != nil:
		return fmt.Errorf("nats.embedded.store_dir: %w", err)
	case parseErr != nil:
		return fmt.Errorf("the file %s in the data directory %s is damaged; it must hold the number of the data's format, "+
			"which is %d if this version of natstomp wrote the data", storeFormatFile, dir, storeFormat)
	case format != storeFormat:
		return fmt.Errorf("the data directory %s has format %d, but this version of natstomp reads format %d; "+
			"use the version that wrote the data", dir, format, storeFormat)
	}
	return nil
}

// saveStoreFormat writes the format number to a directory that has none. Call it before writing any data, so that a
// power cut cannot leave data without a number.
func saveStoreFormat(dir string) error {
	path := filepath.Join(dir, storeFormatFile)
	if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return fsync.WriteFile(path, fmt.Appendln(nil, storeFormat))
}
