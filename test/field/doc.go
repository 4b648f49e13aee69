// Package field tests natstomp against real-world input. It replays recordings of real STOMP clients, reproduces bugs
// that users of other brokers have reported, and sends arbitrary headers on every pattern.
package field
