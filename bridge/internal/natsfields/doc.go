// Package natsfields is the only code that touches the private fields and variables of nats-server. natstomp needs them
// where the server has no API: to set the size of blocks, to start an election, or to take over the syncs of a store.
//
// fields.go lists every field with its type, and checks the list against the linked server when the program starts. If
// [Check] returns an error, the functions of this package find no store and no Raft group. server.go finds them,
// store.go and consumer.go act on them, and timers.go on the Raft timers.
//
// A matching field can still have another meaning. Callers therefore change stores only with a verified version of the
// server. docs/nats-server.md lists the assumptions.
package natsfields
