package tracing

import (
	"bytes"
	"context"
	"errors"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// traceHeaders are the headers of a message that its spans are made of.
type traceHeaders struct{ parent, state, destination []byte }

// note looks at one header. The first of a name counts; libraries write those of W3C Trace Context in any case.
func (h *traceHeaders) note(name, value []byte) {
	switch {
	case h.destination == nil && string(name) == "destination":
		h.destination = value
	case h.parent == nil && bytes.EqualFold(name, []byte("traceparent")):
		h.parent = value
	case h.state == nil && bytes.EqualFold(name, []byte("tracestate")):
		h.state = value
	}
}

// startSpan returns nil for a message that is not sampled. Attributes are those of the semantic conventions for messaging.
func startSpan(tracer trace.Tracer, connectionID, operation string, kind trace.SpanKind, h traceHeaders) trace.Span {
	if h.parent == nil {
		return nil
	}
	carrier := propagation.MapCarrier{"traceparent": string(h.parent), "tracestate": string(h.state)}
	ctx := propagation.TraceContext{}.Extract(context.Background(), carrier)
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return nil
	}
	_, span := tracer.Start(ctx, "stomp "+operation, trace.WithSpanKind(kind), trace.WithAttributes(
		attribute.String("messaging.system", "stomp"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.destination.name", clienterr.Printable(string(h.destination))), // What is no UTF-8 would spoil a whole export.
		attribute.String("messaging.client.id", connectionID),
	))
	return span
}

// EndSpan says no more of a fault than the client is told.
func EndSpan(span trace.Span, err error) {
	if err != nil && !errors.Is(err, stream.ErrDuplicate) {
		told := clienterr.From(err)
		span.SetAttributes(attribute.String("error.type", clienterr.Reason(told)))
		span.SetStatus(codes.Error, clienterr.Printable(told.Text))
	}
	span.End()
}

// unescaped undoes those escapes of STOMP 1.1 and 1.2 that a destination or a tracestate can have.
var unescaped = strings.NewReplacer(`\c`, ":", `\\`, `\`)

// RecordDelivery records a span for a MESSAGE frame, given its encoded headers and body, if the message is sampled.
func RecordDelivery(tracer trace.Tracer, connectionID string, version frame.Version, tail []byte) {
	var h traceHeaders
	for line := range bytes.SplitSeq(tail, []byte("\n")) {
		name, value, ok := bytes.Cut(line, []byte(":"))
		if !ok {
			break // The body follows.
		}
		h.note(name, value)
	}
	if h.parent != nil && version != frame.V10 {
		h.state, h.destination = []byte(unescaped.Replace(string(h.state))), []byte(unescaped.Replace(string(h.destination)))
	}
	if span := startSpan(tracer, connectionID, "deliver", trace.SpanKindProducer, h); span != nil {
		span.End()
	}
}

// StartSend starts the span of a SEND frame. It returns nil if the message is not sampled.
func StartSend(tracer trace.Tracer, connectionID string, f *frame.Frame) trace.Span {
	var h traceHeaders
	for _, each := range f.Headers {
		h.note(each.Name, each.Value)
	}
	return startSpan(tracer, connectionID, "send", trace.SpanKindConsumer, h)
}
