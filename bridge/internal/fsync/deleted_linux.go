package fsync

import (
	"os"
	"path/filepath"
	"strings"
)

// hasOpenDeletedBlock reports whether this process has a message block of the stream in streamDir open although the
// block has been deleted. It reads all file descriptors of the process, so it is too slow to be called for every sync.
// Without /proc, it returns false.
func hasOpenDeletedBlock(streamDir string) bool {
	const descriptorsDir = "/proc/self/fd/"
	// The kernel reports paths without symbolic links. The stream's own directory may not exist.
	parentDir, err := filepath.EvalSymlinks(filepath.Dir(streamDir))
	if err != nil {
		return false
	}
	blockPrefix := filepath.Join(parentDir, filepath.Base(streamDir), blockDirName) + "/"
	descriptors, _ := os.ReadDir(descriptorsDir) // After an error, the entries that were read are still checked.
	for _, fd := range descriptors {
		// An error means that the descriptor has just been closed.
		if path, _ := os.Readlink(descriptorsDir + fd.Name()); strings.HasPrefix(path, blockPrefix) && strings.HasSuffix(path, ".blk (deleted)") {
			return true
		}
	}
	return false
}
