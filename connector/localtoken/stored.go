package localtoken

import (
	"os"
	"path/filepath"
	"regexp"
)

// storedTokenPattern matches a token that is long enough, and that needs no escaping in a URL.
var storedTokenPattern = regexp.MustCompile(`^[\w-]{26,}$`)

// StoredPath returns the path of the file in which a node without configured admin tokens keeps its generated token.
// Unlike the token in a token file, that token is meant for people, and stays the same across restarts.
func StoredPath(storeDir string) string { return filepath.Join(storeDir, "admin-token") }

// ReadStored returns the generated token in storeDir, or "" if the file is missing, unreadable or damaged.
func ReadStored(storeDir string) Token {
	if t := readFile(StoredPath(storeDir)); storedTokenPattern.MatchString(string(t)) {
		return t
	}
	return ""
}

// LoadOrCreateStored returns the generated token in storeDir. If there is none, it generates one and writes it with
// mode 0600, creating the directory if necessary. The token is usable even if the error is not nil. The error means
// that the next call will return another token.
func LoadOrCreateStored(storeDir string) (Token, error) {
	if t := ReadStored(storeDir); t != "" {
		// Kubernetes makes all files of a volume readable by the pod's group when it mounts the volume. The error is
		// ignored, because the file system may be read-only.
		_ = os.Chmod(StoredPath(storeDir), 0o600)
		return t, nil
	}
	t := New()
	if err := os.MkdirAll(storeDir, 0o750); err != nil {
		return t, err
	}
	return t, t.writeAtomically(StoredPath(storeDir))
}
