// Package resolve validates the settings of package config, and converts them to the values that the other packages
// work with: the subjects of topics, shared dead-letter queues and the effective settings of each queue.
//
// Start with validate.go. [Validate] reports all invalid settings at once, each with its path and, where possible, a
// hint on how to fix it. The files validate_*.go check one section each, and the other files convert one section each.
//
// This package is not a supported API and may change in any release.
package resolve
