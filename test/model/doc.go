// Package model tests selectors, message groups, priorities and exclusive consumers together. STOMP clients take random
// steps on a real server, and an in-memory model of the queue checks every delivery. The model shares no code with the
// server. Ack timeouts and queues.max_returns are covered by TestModel in test/soak.
//
// A failure prints the seed and the last steps. To run the test with another seed:
//
//	go test ./test/model -seed 7 -steps 5000
//
// The server may choose among consumers, and later steps depend on its choices, so two runs with one seed can differ.
package model
