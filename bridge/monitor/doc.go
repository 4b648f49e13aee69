// Package monitor reports the size of queues to operators, and purges queues. It gets its data from JetStream, so every
// node reports the same values, which include the messages of native clients.
//
// This package is not a supported API and may change in any release.
package monitor
