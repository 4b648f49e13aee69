package cli

import (
	"io"
	"strings"
)

// Process is the environment and the standard streams of a command. Commands use it instead of package os, so that
// tests can run them in process.
type Process struct {
	Environ        []string // "NAME=value" entries, as returned by os.Environ
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	CgroupMemory   uint64 // the memory limit of the container or service in bytes, or 0 without one
}

// Getenv returns the value of an environment variable, or "" if it is not set.
func (p Process) Getenv(name string) string {
	for _, entry := range p.Environ {
		if n, value, _ := strings.Cut(entry, "="); n == name {
			return value
		}
	}
	return ""
}

// URLEnvVar is the environment variable with the URL that the STOMP client commands connect to.
const URLEnvVar = "NATSTOMP_URL"

// IsClientEnvVar reports whether name is an environment variable of the STOMP client commands or the admin commands.
// Like the server settings, these variables start with NATSTOMP_. The settings loader skips them instead of reporting
// them as unknown settings.
func IsClientEnvVar(name string) bool {
	switch name {
	case URLEnvVar, "NATSTOMP_LOGIN", "NATSTOMP_PASSCODE", "NATSTOMP_PASSCODE_FILE",
		"NATSTOMP_TOKEN", "NATSTOMP_TOKEN_FILE",
		"NATSTOMP_ADMIN_URL", "NATSTOMP_ADMIN_TOKEN", "NATSTOMP_ADMIN_TOKEN_FILE",
		"NATSTOMP_ADMIN_USER", "NATSTOMP_ADMIN_PASSWORD", "NATSTOMP_ADMIN_PASSWORD_FILE":
		return true
	}
	return false
}
