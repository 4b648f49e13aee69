// Package rights tests authorization end to end. Clients try to exceed their permissions over TCP, TLS and WebSocket,
// with every spelling of a destination, and on every path on which a message is written, stored or delivered. The
// evaluation of the policy itself is tested in package authz.
package rights
