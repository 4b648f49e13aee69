// Package bench implements the bench command, which measures the throughput and latency of any STOMP broker.
package bench
