package nodestore

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
)

// TestRepairDependsOnLastVersion checks that the version which has written the checksums decides on their repair, and
// not the version that is about to start.
func TestRepairDependsOnLastVersion(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	owners := []string{streamPath(dir, "S"), filepath.Join(streamPath(dir, "S"), "obs", "S")}
	for _, step := range []struct {
		version    string
		wantRepair bool
	}{{"2.15.3", false}, {"2.15.3", true}, {"2.15.4", true}, {"2.15.4", false}, {"2.15.5", false}, {"2.15.3", false}, {"2.16.0", true}} {
		for _, owner := range owners {
			if err := errors.Join(os.MkdirAll(owner, 0o700), os.WriteFile(filepath.Join(owner, "meta.inf"), []byte(`{"name":"S"}`), 0o600),
				os.WriteFile(filepath.Join(owner, "meta.sum"), []byte("other"), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		previous := lastServerVersion(dir)
		if err := PrepareForServer(dir, step.version, []string{"2.15.4"}, slog.New(slog.DiscardHandler)); err != nil {
			t.Fatal(err)
		}
		for _, owner := range owners {
			if checksum, err := os.ReadFile(filepath.Join(owner, "meta.sum")); err != nil || (string(checksum) != "other") != step.wantRepair {
				t.Errorf("%q to %s: %s has the checksum %q (%v), want a repair: %t", previous, step.version, owner, checksum, err, step.wantRepair)
			}
		}
	}
}
