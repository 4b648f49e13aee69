//go:build unix

package credentials

import (
	"os"
	"syscall"
)

// copyOwner sets the user and group of the file out to those in info.
func copyOwner(out *os.File, info os.FileInfo) error {
	stat := info.Sys().(*syscall.Stat_t)
	return out.Chown(int(stat.Uid), int(stat.Gid))
}
