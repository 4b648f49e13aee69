package listen

import (
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// UnackedTCPBytes returns the number of bytes in the send queue of the TCP socket under nc, that is, bytes that the
// peer has not acknowledged yet. It returns 0 if the number is unknown.
func UnackedTCPBytes(nc net.Conn) (unackedBytes int) {
	for wrapper, ok := nc.(interface{ NetConn() net.Conn }); ok; wrapper, ok = nc.(interface{ NetConn() net.Conn }) {
		nc = wrapper.NetConn()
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
		unackedBytes, _ = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ) // On error, such as a closed socket, report 0.
	})
	return unackedBytes
}
