// Package gateway is the codec of the NATS gateway (listeners.nats). It parses the operations of the NATS client
// protocol, converts their arguments to STOMP headers, and encodes messages and errors for NATS clients.
//
// The package keeps no state and makes no access decisions. Package session runs each operation as the STOMP frame that
// corresponds to it. docs/reference/nats-gateway.md describes the mapping.
package gateway
