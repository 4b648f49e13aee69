//go:build !linux

package listen

import "net"

// reservePort does nothing, because other systems may not refuse connections to a port that is bound.
func reservePort(net.Addr) (release func()) { return func() {} }
