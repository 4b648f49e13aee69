//go:build !linux

package listen

import "net"

// UnackedTCPBytes returns 0, because the size of a socket's send queue is read only on Linux.
func UnackedTCPBytes(net.Conn) int { return 0 }
