package listen

import (
	"context"
	"net"

	"golang.org/x/sys/unix"
)

// reservePort keeps the kernel from choosing the port of addr for another socket, such as an outgoing connection.
// Connections to the port are refused, and net.Listen can still use it. Errors are ignored, because the port is rarely
// taken even without a reservation.
func reservePort(addr net.Addr) (release func()) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	l, err := config.Listen(context.Background(), "tcp", addr.String())
	if err != nil {
		return func() {}
	}
	// After a shutdown, the socket no longer listens but stays bound.
	if raw, err := l.(*net.TCPListener).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RD) })
	}
	return func() { _ = l.Close() }
}
