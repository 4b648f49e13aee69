package admin

import (
	"os"

	"golang.org/x/sys/unix"
)

// singleKeys has a terminal hand over each key at once, and show none. What it returns undoes that.
func singleKeys(f *os.File) (restore func()) {
	fd := int(f.Fd())
	before, err := unix.IoctlGetTermios(fd, unix.TCGETS)
	if err != nil {
		return func() {}
	}
	single := *before
	single.Lflag &^= unix.ICANON | unix.ECHO
	single.Cc[unix.VMIN], single.Cc[unix.VTIME] = 1, 0
	_ = unix.IoctlSetTermios(fd, unix.TCSETS, &single)                  // Keys then need Enter.
	return func() { _ = unix.IoctlSetTermios(fd, unix.TCSETS, before) } // A terminal that is gone needs nothing.
}

// sizeOfTerminal returns its rows and columns.
func sizeOfTerminal(f *os.File) (rows, columns int) {
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil || size.Row == 0 || size.Col == 0 {
		return defaultRows, defaultColumns
	}
	return int(size.Row), int(size.Col)
}
