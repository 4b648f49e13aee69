package credentials

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/auth"
)

func TestGeneratedTokenOfService(t *testing.T) {
	const storeDir = "./natstomp-data"
	serviceDir := t.TempDir()
	t.Chdir(t.TempDir())
	if _, err := findGeneratedToken(storeDir, serviceDir); err == nil || !strings.Contains(err.Error(), "use sudo") {
		t.Errorf("got %v without a token", err)
	}
	// The token in the current directory takes precedence once it exists.
	for _, dir := range []string{filepath.Join(serviceDir, storeDir), storeDir} {
		want, err := auth.LoadOrCreateAdminToken(dir)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := findGeneratedToken(storeDir, serviceDir); got != want {
			t.Errorf("got %q, %v, want the token in %s", got, err, dir)
		}
	}
}
