//go:build !linux

package admin

import "os"

// singleKeys does nothing here: keys need Enter.
func singleKeys(*os.File) (restore func()) { return func() {} }

// sizeOfTerminal returns what terminals have as a rule.
func sizeOfTerminal(*os.File) (rows, columns int) { return defaultRows, defaultColumns }
