// Package rig provides helpers for tests of a whole natstomp server: an in-process server, STOMP clients that fail the
// test on errors, a certificate authority, free ports, and access to metrics and JetStream state. To run natstomp as a
// separate process, use package testserver.
package rig
