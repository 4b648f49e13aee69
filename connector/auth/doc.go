// Package auth authenticates clients by a users file, an LDAP directory, a JSON Web Token (RFC 7519, following RFC
// 8725) or a client certificate. It does not deal with STOMP or with permissions: the session passes in the credentials
// from CONNECT, the WebSocket handshake and TLS, and gets an Identity or a RefusedError. The package also signs and
// decodes tokens for the command line.
//
// Start with service.go. The other files are grouped as follows:
//
//   - Passwords: users.go, usersfile.go, usersfile_edit.go, rabbitmq_hash.go, fair_semaphore.go and throttle.go.
//   - LDAP: directory.go has the cache and the limits, and ldap.go the requests.
//   - JSON Web Tokens: jwt.go, claims.go and sign.go. Their keys: keys.go, static_keys.go, keyring.go, jwks.go and
//     fetch.go.
//   - Client certificates: certificate.go.
//   - The admin API: operators.go checks the configured tokens. admin_token.go and admin_token_file.go let the natstomp
//     command in, and admin_token_stored.go keeps the token that a node generates for its web UI.
//
// This package is not a supported API and may change in any release.
package auth
