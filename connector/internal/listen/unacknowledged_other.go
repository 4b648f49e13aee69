//go:build !linux

package listen

import "net"

// Unacknowledged returns 0, because the size of a socket's send queue is read only on Linux.
func Unacknowledged(net.Conn) int { return 0 }
