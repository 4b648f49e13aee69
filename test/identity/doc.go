// Package identity tests authentication and connection limits end to end: tokens, users and client certificates, their
// expiry on every transport, the audit log, the absence of secrets from all output, and every setting under limits.
package identity
