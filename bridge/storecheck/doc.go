// Package storecheck looks for problems with natstomp's streams that no client operation would reveal, and reports
// them as node warnings (see package warning):
//
//   - durability.go: a stream has fewer replicas than CONNECTED announces. The replicas are added if possible.
//   - unreachable.go: a stream holds messages that no destination maps to.
//   - overlap.go: another application's stream captures subjects that natstomp needs.
//   - checker.go: a stream is offline or has disappeared.
//
// Start with checker.go. Every node runs its own checks. The only change that a check makes is to raise the replica
// count of a stream, so the nodes do not need to coordinate.
//
// This package is not a supported API and may change in any release.
package storecheck
