//go:build !linux

package listen

import "net"

// Unacknowledged returns the octets that were written to a TCP connection, or to what one carries, and that the peer's system has
// not taken yet; 0 where that is not known.
func Unacknowledged(net.Conn) int { return 0 }
