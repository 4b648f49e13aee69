// Package embedding tests over real sockets that clients cannot get round the hooks of a host application, and what a
// refused frame leaves behind when its connection stays open.
package embedding
