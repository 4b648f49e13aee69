package auth

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const (
	// minClusterTokenLength is the length from which a cluster token counts as secret and random. A shorter one may be
	// guessable, or public like the example in docker-compose.yml, and so would be a token derived from it.
	minClusterTokenLength = 32
	// derivedTokenPrefix marks a token that was derived from a cluster token.
	derivedTokenPrefix = "cluster-"
)

// storedTokenPattern matches a token that is long enough, and that needs no escaping in a URL.
var storedTokenPattern = regexp.MustCompile(`^[\w-]{26,}$`)

// StoredAdminTokenPath returns the path of the file in which a node without configured admin tokens keeps its generated
// token. Unlike the token in a token file, that token is meant for people, and stays the same across restarts.
func StoredAdminTokenPath(storeDir string) string { return filepath.Join(storeDir, "admin-token") }

// ReadStoredAdminToken returns the generated token in storeDir, or "" if the file is missing, unreadable or damaged.
func ReadStoredAdminToken(storeDir string) AdminToken {
	if t := readTokenFile(StoredAdminTokenPath(storeDir)); storedTokenPattern.MatchString(string(t)) {
		return t
	}
	return ""
}

// LoadOrCreateAdminToken returns the generated token in storeDir. If there is none, it generates one and writes it with
// mode 0600, creating the directory if necessary. The token is usable even if the error is not nil. The error means
// that the next call will return another token.
func LoadOrCreateAdminToken(storeDir string) (AdminToken, error) {
	// A derived token must not outlive the cluster token that it was derived from.
	if t := ReadStoredAdminToken(storeDir); t != "" && !strings.HasPrefix(string(t), derivedTokenPrefix) {
		// Kubernetes makes all files of a volume readable by the pod's group when it mounts the volume. The error is
		// ignored, because the file system may be read-only.
		_ = os.Chmod(StoredAdminTokenPath(storeDir), 0o600)
		return t, nil
	}
	t := NewAdminToken()
	return t, t.Store(storeDir)
}

// loggedMarkerPath returns the path of the file which says that the generated token in storeDir may be in a log.
func loggedMarkerPath(storeDir string) string { return StoredAdminTokenPath(storeDir) + ".logged" }

// MarkAdminTokenAsLogged records that the generated token in storeDir may be in a log.
func MarkAdminTokenAsLogged(storeDir string) error {
	return os.WriteFile(loggedMarkerPath(storeDir), nil, 0o600)
}

// RevokeLoggedAdminToken deletes the generated token in storeDir if MarkAdminTokenAsLogged has marked it.
func RevokeLoggedAdminToken(storeDir string) error {
	if _, err := os.Stat(loggedMarkerPath(storeDir)); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := os.RemoveAll(StoredAdminTokenPath(storeDir)); err != nil {
		return err
	}
	return os.Remove(loggedMarkerPath(storeDir))
}

// DeriveAdminToken returns the generated token that the nodes with the given cluster.token share. The result does not
// reveal clusterToken. It is "" if clusterToken has fewer than 32 characters.
func DeriveAdminToken(clusterToken string) AdminToken {
	if len(clusterToken) < minClusterTokenLength {
		return ""
	}
	mac := hmac.New(sha256.New, []byte(clusterToken))
	mac.Write([]byte("natstomp admin token"))
	return AdminToken(derivedTokenPrefix + hex.EncodeToString(mac.Sum(nil)[:16]))
}

// Store writes the token to [StoredAdminTokenPath] with mode 0600, creating storeDir if necessary.
func (t AdminToken) Store(storeDir string) error {
	if err := os.MkdirAll(storeDir, 0o750); err != nil {
		return err
	}
	return t.writeAtomically(StoredAdminTokenPath(storeDir))
}
