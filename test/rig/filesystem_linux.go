package rig

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// NewFileSystem creates a file system of type fsType, ext4 or xfs, in an image file. The image file may itself be on a
// FUSE file system. NewFileSystem needs root privileges.
func NewFileSystem(tb testing.TB, fsType, file string) {
	tb.Helper()
	loopDevice := runCommand(tb, "losetup", "--show", "-f", file)
	defer runCommand(tb, "losetup", "-d", loopDevice)
	if fsType == "xfs" {
		runCommand(tb, "mkfs.xfs", "-q", "-f", "-K", loopDevice)
		return
	}
	runCommand(tb, "mkfs."+fsType, "-q", "-E", "nodiscard", loopDevice)
}

// Mount mounts the file system in an image file. It returns the mount point and a function that unmounts it.
func Mount(tb testing.TB, file string) (dir string, unmount func()) {
	tb.Helper()
	loopDevice := runCommand(tb, "losetup", "--show", "-f", file)
	dir, err := os.MkdirTemp("", "natstomp-mount-")
	if err != nil {
		tb.Fatal(err)
	}
	if out, err := exec.Command("mount", "-o", "nodiscard", loopDevice, dir).CombinedOutput(); err != nil {
		runCommand(tb, "losetup", "-d", loopDevice)
		tb.Fatalf("mount: %v\n%s", err, out)
	}
	return dir, func() {
		runCommand(tb, "umount", dir)
		runCommand(tb, "losetup", "-d", loopDevice)
		if err := os.Remove(dir); err != nil {
			tb.Error(err)
		}
	}
}

// runCommand runs a command and returns its trimmed output. It fails the test if the command fails.
func runCommand(tb testing.TB, name string, args ...string) string {
	tb.Helper()
	out, err := exec.Command(name, args...).CombinedOutput()
	if err != nil {
		tb.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return string(bytes.TrimSpace(out))
}

// MountSmallDisk mounts a tmpfs of the given size and returns its path. It skips the test if mounting is not permitted.
func MountSmallDisk(tb testing.TB, size string) string {
	tb.Helper()
	dir := tb.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); errors.Is(err, os.ErrPermission) {
		tb.Skip("only root may mount a disk")
	} else if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			tb.Error(err)
		}
	})
	return dir
}
