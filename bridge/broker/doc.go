// Package broker gives natstomp its NATS: an in-process nats-server with JetStream on disk, or an external one, reached
// through one connection per role. It also keeps the marks file, which tells after a restart what may have been delivered
// before (DESIGN section 4.3).
//
//	connections      conn.go, request.go (answers), flush.go, link.go (broken ones), denied.go (what NATS refuses)
//	embedded server  embedded.go, gather.go, disk.go, durable.go (what a PubAck is worth), torn.go, lock_unix.go, marks.go
//	external server  external.go, group.go (its connections move together), join.go
//
// health.go tells whether messages can be stored, standstill.go whether the process was stopped.
//
// The server's own documentation of JetStream and of server.Options is the reference for what is set here.
package broker
