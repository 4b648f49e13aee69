// Package parallel calls a function for several items at a time. It speeds up operations that send a NATS request for
// each of possibly thousands of streams or consumers.
package parallel
