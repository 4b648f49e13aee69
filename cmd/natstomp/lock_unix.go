//go:build unix

package main

import "golang.org/x/sys/unix"

// tryLockDir locks a directory until unlock is called or the process exits. unlock is never nil.
func tryLockDir(dir string) (unlock func(), ok bool) {
	fd, err := unix.Open(dir, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return func() {}, false
	}
	if unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) != nil {
		_ = unix.Close(fd)
		return func() {}, false
	}
	return func() { _ = unix.Close(fd) }, true
}
