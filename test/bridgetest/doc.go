// Package bridgetest runs a Bridge on a real NATS server, without STOMP connections. It is shared by the tests of
// package bridge and of its parts. Start with node.go.
package bridgetest
