package socket

import (
	"net"
	"net/netip"
)

// RemoteIP returns the IP address of the peer. The result is the zero Addr for a connection without one, such as a pipe.
func RemoteIP(nc net.Conn) netip.Addr {
	remote, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return remote.Addr()
}
