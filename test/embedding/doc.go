// Package embedding tests over real sockets that clients cannot bypass the hooks of a host application. It also checks
// the state of a connection that stays open after a refused frame.
package embedding
