// Package validate checks a natstomp configuration and reports all invalid settings at once, each with its path and,
// where possible, a hint on how to fix it.
package validate
