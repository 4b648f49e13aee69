// Package operate tests the operator commands, the admin API, metrics and tracing. Most tests share two nodes that use
// one NATS server with many queues.
package operate
