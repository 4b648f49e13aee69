package listen

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unacknowledged returns the octets that were written to a TCP connection, or to what one carries, and that the peer's system has
// not taken yet; 0 where that is not known.
func Unacknowledged(nc net.Conn) (octets int) {
	for over, ok := nc.(interface{ NetConn() net.Conn }); ok; over, ok = nc.(interface{ NetConn() net.Conn }) {
		nc = over.NetConn()
	}
	socket, ok := nc.(syscall.Conn)
	if !ok {
		return 0
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return 0
	}
	_ = raw.Control(func(fd uintptr) {
		octets, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // A closed socket has none.
	})
	return octets
}
