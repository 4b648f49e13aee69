// Package message implements the commands pub, sub and request, which send and receive messages as a STOMP client.
package message
