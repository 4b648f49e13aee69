// Package socket wraps the network connection of a session. It applies the read and write deadlines, accounts for the
// memory of incomplete frames, and provides the in-process connection of the host application.
package socket

import (
	"net"
	"net/netip"
)

// RemoteIP returns the IP address of the peer. The result is the zero Addr for a connection without one, such as a
// pipe.
func RemoteIP(nc net.Conn) netip.Addr {
	remote, err := netip.ParseAddrPort(nc.RemoteAddr().String())
	if err != nil {
		return netip.Addr{}
	}
	return remote.Addr()
}
