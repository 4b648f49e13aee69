// Package network lets tests replace TCP with a simulated network. Tests on a fake clock need that, because the clock
// of testing/synctest does not advance while a goroutine waits for a real socket.
package network

import "net"

// Simulator is a network inside the process. Addresses have the form host:port, and port 0 asks for any free port.
type Simulator interface {
	Listen(network, address string) (net.Listener, error)
	Dial(network, address string) (net.Conn, error)
	// Forward makes each Dial of the returned address call connect. It is for nats-server, which accepts no listener.
	Forward(address string, connect func() (net.Conn, error)) (net.Addr, error)
}

// Simulated is nil except in tests, which set it before they start a server. It replaces the listeners, the port for
// native NATS clients, and the connections to an external NATS server. A cluster always uses real sockets.
var Simulated Simulator

// Listen opens a TCP listener, or a listener of Simulated if that is set.
func Listen(address string) (net.Listener, error) {
	if Simulated != nil {
		return Simulated.Listen("tcp", address)
	}
	return net.Listen("tcp", address)
}
