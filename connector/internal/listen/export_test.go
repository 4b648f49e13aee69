package listen

import (
	"context"
	"net"
)

// Handshake runs the handshake of the listener l on nc, with the deadline of ctx instead of the usual timeout.
func Handshake(ctx context.Context, l net.Listener, nc net.Conn) (net.Conn, error) {
	return l.(*handshakeListener).handshake(ctx, nc)
}
