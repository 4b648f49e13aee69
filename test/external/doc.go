// Package external tests natstomp with an external NATS server. The tests run real nats-server processes on loopback,
// alone or as a cluster of three, and kill, stop or disconnect them under load. No operation that was confirmed with a
// RECEIPT may be lost, and a running node must not disconnect its clients because of a NATS failure.
//
// Each test process builds nats-server once, from the module version that natstomp embeds.
//
// The tests run in make test-long. Those that call tier.Full also run in make test-full.
package external
