//go:build unix

package credentials

import (
	"os"
	"syscall"
)

// copyOwner gives out the user and the group of the file that info describes.
func copyOwner(out *os.File, info os.FileInfo) error {
	stat := info.Sys().(*syscall.Stat_t)
	return out.Chown(int(stat.Uid), int(stat.Gid))
}
