package broker

import "net"

// ServerAddress returns the address on which the embedded server listens, even if that port is meant to be closed.
func ServerAddress(b *Broker) net.Addr { return b.srv.Addr() }
