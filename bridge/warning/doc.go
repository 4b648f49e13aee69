// Package warning tells operators about problems. A warning is a lasting problem that needs an operator's attention but
// does not stop the node from serving clients. Warnings are shown by "natstomp status", the admin API, the web UI and
// the metric natstomp_warnings.
//
// Start with kind.go, which lists the kinds of warning. set.go holds a node's current warnings. explain.go turns the
// errors of NATS into advice for operators.
//
// This package is not a supported API and may change in any release.
package warning
