package stompws

import (
	"net"

	"github.com/gobwas/ws"
)

// NewServerConn returns the server's end of a connection whose handshake is complete.
func NewServerConn(socket net.Conn) *Conn { return newConn(socket, nil, ws.StateServerSide, Options{}) }

// NewClientConn is like NewServerConn, for the client's end.
func NewClientConn(socket net.Conn) *Conn { return newConn(socket, nil, ws.StateClientSide, Options{}) }
