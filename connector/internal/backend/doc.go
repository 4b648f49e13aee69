// Package backend declares the operations that a session needs from NATS, and implements them with package bridge.
//
// Start with backend.go, which lists the operations.
package backend
