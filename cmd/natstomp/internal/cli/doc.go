// Package cli holds the helpers that all natstomp subcommands share: access to the environment and the standard
// streams, usage errors, tables, terminal detection, reading secrets and TLS files, and converting help texts to
// Markdown.
//
// Start with process.go.
package cli
