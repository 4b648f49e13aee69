package session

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

// This file records OpenTelemetry spans for SEND and MESSAGE frames that carry a sampled W3C traceparent header.

// traceHeaders holds the values of the message headers that a span needs.
type traceHeaders struct{ traceParent, traceState, destination []byte }

// collectHeader stores the value of a header if the span needs it. The first header of each name wins. The names
// traceparent and tracestate are matched case-insensitively, because client libraries spell them differently.
func (h *traceHeaders) collectHeader(name, value []byte) {
	switch {
	case h.destination == nil && string(name) == "destination":
		h.destination = value
	case h.traceParent == nil && bytes.EqualFold(name, []byte("traceparent")):
		h.traceParent = value
	case h.traceState == nil && bytes.EqualFold(name, []byte("tracestate")):
		h.traceState = value
	}
}

// startSpan starts a span with the attributes of the OpenTelemetry conventions for messaging. It returns nil if the
// message is not sampled.
func startSpan(tracer trace.Tracer, connectionID, operation string, kind trace.SpanKind, h traceHeaders) trace.Span {
	if h.traceParent == nil {
		return nil
	}
	carrier := propagation.MapCarrier{"traceparent": string(h.traceParent), "tracestate": string(h.traceState)}
	ctx := propagation.TraceContext{}.Extract(context.Background(), carrier)
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return nil
	}
	_, span := tracer.Start(ctx, "stomp "+operation, trace.WithSpanKind(kind), trace.WithAttributes(
		attribute.String("messaging.system", "stomp"),
		attribute.String("messaging.operation.name", operation),
		// The destination is sanitized, because invalid UTF-8 in one attribute would make the export of all spans in
		// the batch fail.
		attribute.String("messaging.destination.name", clienterr.Printable(string(h.destination))),
		attribute.String("messaging.client.id", connectionID),
	))
	return span
}

// endSpan ends span. If err is a failure, the span records the text of the client's ERROR frame, without internal
// details.
func endSpan(span trace.Span, err error) {
	if err != nil && !errors.Is(err, stream.ErrDuplicate) {
		clientErr := clienterr.From(err)
		span.SetAttributes(attribute.String("error.type", clienterr.Reason(clientErr)))
		span.SetStatus(codes.Error, clienterr.Printable(clientErr.Text))
	}
	span.End()
}

// unescaper decodes the STOMP 1.1 and 1.2 escapes that can occur in a destination or a tracestate.
var unescaper = strings.NewReplacer(`\c`, ":", `\\`, `\`)

// recordDeliverySpan records a span for a MESSAGE frame, given its encoded headers and body, if the message is sampled.
func recordDeliverySpan(tracer trace.Tracer, connectionID string, version frame.Version, headersAndBody []byte) {
	var h traceHeaders
	for line := range bytes.SplitSeq(headersAndBody, []byte("\n")) {
		name, value, ok := bytes.Cut(line, []byte(":"))
		if !ok {
			break // An empty line ends the headers.
		}
		h.collectHeader(name, value)
	}
	if h.traceParent != nil && version != frame.V10 {
		h.traceState, h.destination = []byte(unescaper.Replace(string(h.traceState))), []byte(unescaper.Replace(string(h.destination)))
	}
	if span := startSpan(tracer, connectionID, "deliver", trace.SpanKindProducer, h); span != nil {
		span.End()
	}
}

// startSendSpan starts the span of a SEND frame. It returns nil if the message is not sampled.
func startSendSpan(tracer trace.Tracer, connectionID string, f *frame.Frame) trace.Span {
	var h traceHeaders
	for _, header := range f.Headers {
		h.collectHeader(header.Name, header.Value)
	}
	return startSpan(tracer, connectionID, "send", trace.SpanKindConsumer, h)
}

// handleTracedSend runs handleSend in a tracing span. If the SEND completes asynchronously, the callback from
// withSpanEnd ends the span. Otherwise the span ends when handleSend returns.
func (c *Conn) handleTracedSend(f *frame.Frame) error {
	c.sendSpan = startSendSpan(c.env.Tracer, c.id, f)
	err := c.handleSend(f)
	if c.sendSpan != nil {
		endSpan(c.sendSpan, err)
		c.sendSpan = nil
	}
	return err
}

// withSpanEnd wraps the completion callback of the current SEND so that it also ends the SEND's span. Only the reader
// calls it.
func (c *Conn) withSpanEnd(done func(error)) func(error) {
	span := c.sendSpan
	if span == nil {
		return done
	}
	c.sendSpan = nil
	return func(err error) {
		endSpan(span, err)
		done(err)
	}
}

// traceDelivery records a span for a MESSAGE that has been queued. The caller must not hold c.mu.
func (c *Conn) traceDelivery(headersAndBody []byte) {
	if c.env.Tracer != nil {
		recordDeliverySpan(c.env.Tracer, c.id, c.encoding.Base(), headersAndBody)
	}
}
