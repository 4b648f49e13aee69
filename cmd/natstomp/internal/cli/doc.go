// Package cli holds the helpers that all natstomp subcommands share: access to the environment and the standard
// streams, usage errors, terminal detection, and reading secrets and TLS files.
package cli
