// Package connections holds all connections of a server. It admits new sockets, enforces the connection limits and
// memory_limit, finds connections by id and by user, and closes them when the server stops.
//
// Start with registry.go, which admits and counts connections. users.go delivers messages to users and logs them out,
// memory.go chooses the connections to close when memory is short, and close.go drains and stops the server.
package connections
