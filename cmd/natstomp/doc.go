// Command natstomp is a STOMP broker on NATS, with client, admin, policy and token subcommands.
//
// This package holds the root command and serve, which loads the configuration, runs a connector.Server and shuts it
// down on a signal. The protocol itself is implemented by package connector, and the other subcommands are in the
// packages under internal.
//
// Start with root.go, which lists all commands, and then read serve.go.
//
// The exit code is 0 on success, 1 on failure, 2 for an invalid command line and 3 if a command has found a problem in
// a node.
package main

//go:generate go test -count=1 -run TestGenerated ./internal/settings -update
//go:generate go test -count=1 -run TestGenerated . -update
