// Package gateway tests the NATS gateway end to end, with nats.go and with raw sockets. TestDifferential compares it
// with a plain nats-server. The attacks on the gateway are in package security.
package gateway
