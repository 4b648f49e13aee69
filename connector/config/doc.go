// Package config defines the sections of natstomp's configuration, their defaults, and the value and error types that
// they use. connector.Config combines the sections and validates them. Each section has its own file; start with
// limits.go.
//
// The field comments are the source of docs/reference/configuration.md and of the command-line help. After changing a
// comment or a default, run "go generate ./cmd/natstomp".
package config
