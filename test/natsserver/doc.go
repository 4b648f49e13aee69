// Package natsserver shows the defects of nats-server that natstomp works around. docs/nats-server.md lists them.
//
// A test passes if the server behaves as its version is known to. It fails when a new version fixes the defect, and
// then names the workaround that can go.
//
// Each test is also a bug report for nats-server, together with helpers_test.go. The package therefore imports only the
// standard library, nats-server and nats.go.
package natsserver
