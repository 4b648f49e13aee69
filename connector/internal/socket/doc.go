// Package socket wraps the network connection of a session. It applies the read and write deadlines, accounts for the
// memory of incomplete frames, and provides the in-process connection of the host application.
//
// Start with reader.go, which also explains how an idle connection waits for input. memory.go counts the memory that a
// client holds. stall.go sets the write deadlines, and finds the clients that make no progress.
package socket
