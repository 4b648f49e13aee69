// Package message implements the commands pub, sub and request, which send and receive messages as a STOMP client.
//
// Each command has a file of the same name; start with pub.go.
package message
