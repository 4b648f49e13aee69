// Package logging keeps the log from slowing natstomp down, and keeps clients from flooding it.
//
// Start with queue.go. A [Queue] is a slog.Handler that never blocks its caller, so an unread pipe, a stalled disk or a
// slow handler does not delay the goroutines that log. A [Limiter] limits the records that clients can cause, and logs
// the events above its limit as one summary per minute.
//
// This package is not a supported API and may change in any release.
package logging
