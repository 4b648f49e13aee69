package session

import (
	"testing"

	"go.opentelemetry.io/otel/trace"

	"go.opentelemetry.io/otel/trace/noop"
)

// TestTraceAllocs checks that tracing does not allocate if it is off or the message has no trace context.
func TestTraceAllocs(t *testing.T) {
	for name, tt := range map[string]struct {
		tracer         trace.Tracer
		headersAndBody string
	}{
		"off":      {nil, "destination:/topic/a\ntraceparent:00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01\n\nx\x00"},
		"no trace": {noop.NewTracerProvider().Tracer("test"), "destination:/topic/a\ncontent-length:1\n\nx\x00"},
	} {
		c, headersAndBody := &Conn{env: &Env{Services: Services{Tracer: tt.tracer}}}, []byte(tt.headersAndBody)
		if got := testing.AllocsPerRun(1_000, func() {
			c.withSpanEnd(func(error) {})(nil)
			c.traceDelivery(headersAndBody)
		}); got != 0 {
			t.Errorf("%s: got %v allocations, want none", name, got)
		}
	}
}
