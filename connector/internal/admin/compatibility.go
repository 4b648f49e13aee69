package admin

import (
	"context"
	"net/http"
	"time"
)

// CompatibilityWarning describes a part of a client's frames that natstomp accepted, but did not treat as another
// broker would.
type CompatibilityWarning struct {
	At         time.Time `json:"at"` // When the client last sent such a frame.
	Count      uint64    `json:"count"`
	Node       string    `json:"node"`
	Username   string    `json:"username"`
	RemoteHost string    `json:"remote_host"`
	// Kind is the name of the row in the compatibility table, as used for the "kind" label of the metric
	// natstomp_compatibility_warnings_total.
	Kind string `json:"kind"`
	// If a connection has many different warnings, the excess is counted in a summary entry with an empty Header and
	// Destination. Header is also empty if the warning is about the destination. Destination is also empty if the frame
	// has no destination.
	Header      string `json:"header"`
	Destination string `json:"destination"`
	Advice      string `json:"advice"`
}

// CompatibilityWarningList lists the compatibility warnings of all nodes, newest first.
type CompatibilityWarningList struct {
	Warnings          []CompatibilityWarning `json:"compatibility_warnings"`
	UnresponsiveNodes []string               `json:"silent_nodes"`
}

func handleCompatibilityWarnings(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (CompatibilityWarningList, error) {
		return s.CompatibilityWarnings(ctx)
	})
}
