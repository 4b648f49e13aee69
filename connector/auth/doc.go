// Package auth authenticates clients by a users file, a JSON Web Token (RFC 7519, following RFC 8725) or a client
// certificate. It does not deal with STOMP or with permissions: the session passes in the credentials from CONNECT, the
// WebSocket handshake and TLS, and gets an Identity or a RefusedError. The package also signs and decodes tokens for
// the command line.
//
// This package is not a supported API and may change in any release.
package auth
