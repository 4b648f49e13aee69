package config

import (
	"go.opentelemetry.io/otel/trace"
)

// Log configures logging.
type Log struct {
	// Level is the minimum log level: "debug", "info", "warn" or "error". Default info.
	Level string `yaml:"level"`
	// Format is the log format: "auto", "text" or "json". With "auto", natstomp writes text to a terminal and JSON to
	// any other output. Default auto.
	Format string `yaml:"format"`
	// Audit is the path of the audit log file. Audit records are appended as JSON lines, regardless of the log level.
	// SIGHUP reopens the file. If the path is empty, audit records go to the main log. Default empty.
	Audit string `yaml:"audit"`
}

// Tracing configures OpenTelemetry tracing. If the traceparent header of a message marks it as sampled, natstomp
// creates a span for its SEND frame and for each MESSAGE frame. The header is forwarded unchanged, whether or not
// tracing is enabled.
type Tracing struct {
	// Endpoint is the URL of an OpenTelemetry collector, such as http://127.0.0.1:4318. Spans are exported with OTLP
	// over HTTP, to /v1/traces below this URL. If the setting is empty, natstomp traces only if an OpenTelemetry
	// variable such as OTEL_EXPORTER_OTLP_ENDPOINT names a collector. Default empty.
	Endpoint string `yaml:"endpoint"`
	// Provider creates the spans when natstomp is embedded in a host application, where Endpoint has no effect. It is
	// called during message delivery, so it must export in the background, as the SDK's batch span processor does. The
	// default, nil, disables tracing.
	Provider trace.TracerProvider `yaml:"-"`
}
