package config

import (
	"go.opentelemetry.io/otel/trace"
)

// Log configures the process log.
type Log struct {
	// Level is one of debug, info, warn and error. Default info.
	Level string `yaml:"level"`
	// Format is one of auto, text and json; auto is text on a terminal. Default auto.
	Format string `yaml:"format"`
	// Audit is the path of a file that the audit log is appended to as JSON lines, whatever the level; empty puts it into
	// the log. SIGHUP opens the file anew. Default empty.
	Audit string `yaml:"audit"`
}

// Tracing configures OpenTelemetry. A message whose header traceparent says that it is sampled gets a span for its SEND and one
// for each MESSAGE; the header itself passes unchanged, with tracing or without.
type Tracing struct {
	// Endpoint is the URL at which a collector takes the spans of natstomp serve by OTLP over HTTP, such as
	// http://127.0.0.1:4318; empty turns tracing off. Default empty.
	Endpoint string `yaml:"endpoint"`
	// Provider makes the spans in a host program, where Endpoint has no effect. Deliveries wait for it: it must export in the
	// background, as the SDK's batcher does. Default nil: there are none.
	Provider trace.TracerProvider `yaml:"-"`
}
