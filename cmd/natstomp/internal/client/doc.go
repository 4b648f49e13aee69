// Package client is the STOMP client of the commands pub, sub, request and bench. It connects over TCP, TLS or
// WebSocket and defines the connection flags that these commands share.
//
// Start with conn.go.
package client
