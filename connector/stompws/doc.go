// Package stompws carries STOMP over WebSocket (RFC 6455), for the server and for the client of the CLI. It presents a
// WebSocket as a net.Conn and uses github.com/gobwas/ws for the handshake and the frame format. Compression is not
// supported.
//
// An idle connection has no goroutine and no buffer. Read reads the socket into the caller's buffer and removes the
// WebSocket framing in place. Write frames its input into one pooled buffer and writes that to the socket at once.
//
// Read never writes to the socket, because a peer that does not read could then block it past its deadline. It queues
// pongs and close frames instead, and a goroutine runs until they are written.
//
// Start with conn.go. handshake.go opens a connection, and read.go and write.go carry its data.
//
// This package is not a supported API and may change in any release.
package stompws
