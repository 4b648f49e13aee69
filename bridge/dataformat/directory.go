package dataformat

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// FileName is the file in a data directory that holds its State.
	FileName = "natstomp-format"
	// serverVersionFile exists since format 2.
	serverVersionFile = "natstomp-server-version"
)

// unnumberedFiles are the files by which a directory of format 0 differs from that of a plain nats-server.
var unnumberedFiles = []string{"natstomp.lock", "natstomp-marks.json", "natstomp-node"}

// ReadDirectory returns the state of the data directory dir, or an error if this version cannot read it. It writes
// nothing. A directory that is missing or has no data has the current format, and hasData is false.
func ReadDirectory(dir string) (state State, hasData bool, err error) {
	exists := func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	}
	data, _ := fs.Glob(os.DirFS(dir), "jetstream/*/*") // The pattern is valid.
	text, err := os.ReadFile(filepath.Join(dir, FileName))
	switch {
	case err == nil:
		if state, err = ParseState(string(text)); err != nil {
			return state, true, fmt.Errorf("the file %s in the data directory %s %w", FileName, dir, err)
		}
		return state, len(data) > 0, nil
	case !errors.Is(err, fs.ErrNotExist):
		return state, false, fmt.Errorf("nats.embedded.store_dir: %w", err)
	case len(data) == 0:
		return State{Format: Current}, false, nil
	case exists(serverVersionFile):
		return state, true, fmt.Errorf("the data directory %s has data but no file %s; put that file back, "+
			"or write the number of the data's format into it, which is %d if this version of natstomp wrote the data", dir, FileName, Current)
	case !slices.ContainsFunc(unnumberedFiles, exists):
		return state, true, fmt.Errorf("the data directory %s has JetStream data that natstomp did not write; "+
			"to use that data, run its own NATS server and set nats.url, or else choose another nats.embedded.store_dir", dir)
	}
	return State{Format: 0}, true, nil
}

// SaveDirectory durably records the state of the data directory dir, and prepares the files of an older format for
// the NATS server. The caller must have locked dir.
func SaveDirectory(dir string, state State) error {
	path, text := filepath.Join(dir, FileName), fmt.Appendln(nil, state)
	if saved, _ := os.ReadFile(path); !slices.Equal(saved, text) { // A start must work on a full disk.
		if err := fsync.WriteFile(path, text); err != nil {
			return fmt.Errorf("saving the format of the data directory: %w", err)
		}
	}
	for _, s := range steps[state.Format:] {
		if s.prepareDirectory == nil {
			continue
		}
		if err := s.prepareDirectory(dir); err != nil {
			return fmt.Errorf("migrating the data directory: %w", err)
		}
	}
	return nil
}

// recordServerVersion records the version of nats-server that wrote the formats 0 and 1. The start then repairs the
// checksums that a crash of that version has left outdated.
func recordServerVersion(dir string) error {
	path := filepath.Join(dir, serverVersionFile)
	if version, _ := os.ReadFile(path); len(version) > 0 {
		return nil
	}
	return fsync.WriteFile(path, []byte("2.15.3"))
}
