package auth

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/textfile"
)

const (
	// systemdDir is the runtime directory that the systemd unit creates.
	systemdDir      = "/run/natstomp"
	tokenFileSuffix = ".token"
	// maxTokenFileSize is the size in bytes above which a file is not a token file.
	maxTokenFileSize = 256
)

// AdminTokenDirs returns the directories that can hold token files, in order of preference: /run/natstomp if it exists,
// .natstomp in the user's home directory, and /dev/shm/natstomp-<uid>. The last one is for containers, which often have
// no other writable directory. getenv returns the value of an environment variable.
func AdminTokenDirs(getenv func(name string) string) []string {
	var dirs []string
	if _, err := os.Stat(systemdDir); err == nil {
		dirs = append(dirs, systemdDir)
	}
	if home := cmp.Or(getenv("HOME"), getenv("USERPROFILE")); home != "" {
		dirs = append(dirs, filepath.Join(home, ".natstomp"))
	}
	if uid := os.Getuid(); uid >= 0 { // Windows has no user IDs.
		dirs = append(dirs, "/dev/shm/natstomp-"+strconv.Itoa(uid))
	}
	return dirs
}

// WriteFile writes the token with mode 0600 to the first of dirs that it can create or write to, and returns the file's
// path. If all directories fail, it returns their joined errors.
//
// The file is named after the machine and listenAddress, the host:port of the admin listener. Nodes that share a
// directory thus have separate files, and a restarted node replaces the file that a crash left behind.
func (t AdminToken) WriteFile(dirs []string, listenAddress string) (path string, err error) {
	hostname, _ := os.Hostname() // Without the name, the file only clashes in a directory that machines share.
	name := strings.NewReplacer(":", "-", "[", "", "]", "", "/", "").Replace(hostname+"-"+listenAddress) + tokenFileSuffix
	var errs []error
	for _, dir := range dirs {
		path = filepath.Join(dir, name)
		if err = t.writeAtomically(path); err == nil {
			return path, nil
		}
		errs = append(errs, err)
	}
	return "", errors.Join(errs...)
}

// writeAtomically writes a new file and renames it to path. It never opens an existing file, which another user could
// have prepared.
func (t AdminToken) writeAtomically(path string) error {
	if err := os.Mkdir(filepath.Dir(path), 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	f, err := os.CreateTemp(filepath.Dir(path), "new-") // The mode is 0600.
	if err != nil {
		return err
	}
	_, err = f.WriteString(string(t) + "\n")
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name()) // The first error is the one to report.
	}
	return err
}

// RemoveFile removes the file that WriteFile wrote, unless another node has replaced it.
func (t AdminToken) RemoveFile(path string) {
	if readTokenFile(path) == t {
		_ = os.Remove(path) // A remaining file is harmless, because its token is no longer valid.
	}
}

// readTokenFiles returns the tokens in all readable files of admin listeners with the given port.
func readTokenFiles(dirs []string, port string) []AdminToken {
	var tokens []AdminToken
	for _, dir := range dirs {
		entries, _ := os.ReadDir(dir) // The directory may be missing or belong to another user.
		for _, entry := range entries {
			if !strings.HasSuffix(entry.Name(), "-"+port+tokenFileSuffix) {
				continue
			}
			if t := readTokenFile(filepath.Join(dir, entry.Name())); t != "" {
				tokens = append(tokens, t)
			}
		}
	}
	return tokens
}

// readTokenFile returns the token in a file, or "" if the file cannot be read or is not a small regular file.
func readTokenFile(path string) AdminToken {
	if info, err := os.Lstat(path); err != nil || !info.Mode().IsRegular() || info.Size() > maxTokenFileSize {
		return ""
	}
	text, err := textfile.ReadSecret(path)
	if err != nil {
		return ""
	}
	return AdminToken(strings.TrimSpace(text))
}
