// Package bench implements the bench command, which measures the throughput and latency of any STOMP broker.
//
// Start with benchmark.go, which runs the publishers and subscribers. command.go has the flags and the report.
package bench
