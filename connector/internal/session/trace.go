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
func (c *Conn) startSpan(operation string, kind trace.SpanKind, h traceHeaders) trace.Span {
	if h.parent == nil {
		return nil
	}
	carrier := propagation.MapCarrier{"traceparent": string(h.parent), "tracestate": string(h.state)}
	ctx := propagation.TraceContext{}.Extract(context.Background(), carrier)
	if !trace.SpanContextFromContext(ctx).IsSampled() {
		return nil
	}
	_, span := c.env.Tracer.Start(ctx, "stomp "+operation, trace.WithSpanKind(kind), trace.WithAttributes(
		attribute.String("messaging.system", "stomp"),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.destination.name", clienterr.Printable(string(h.destination))), // What is no UTF-8 would spoil a whole export.
		attribute.String("messaging.client.id", c.id),
	))
	return span
}

// endSpan says no more of a fault than the client is told.
func endSpan(span trace.Span, err error) {
	if err != nil && !errors.Is(err, stream.ErrDuplicate) {
		told := clienterr.From(err)
		span.SetAttributes(attribute.String("error.type", clienterr.Reason(told)))
		span.SetStatus(codes.Error, clienterr.Printable(told.Text))
	}
	span.End()
}

// sendTraced is send within a span, which ends here unless outcome has taken it.
func (c *Conn) sendTraced(f *frame.Frame) error {
	var h traceHeaders
	for _, each := range f.Headers {
		h.note(each.Name, each.Value)
	}
	c.span = c.startSpan("send", trace.SpanKindConsumer, h)
	err := c.send(f)
	if c.span != nil {
		endSpan(c.span, err)
		c.span = nil
	}
	return err
}

// outcome returns done, which takes what comes of the SEND that is being handled, so that it ends the span of that first. Called by
// the reader only.
func (c *Conn) outcome(done func(error)) func(error) {
	span := c.span
	if span == nil {
		return done
	}
	c.span = nil
	return func(err error) {
		endSpan(span, err)
		done(err)
	}
}

// traceDelivery marks the moment at which a MESSAGE was handed to the connection. c.mu is not held.
func (c *Conn) traceDelivery(tail []byte) {
	if c.env.Tracer != nil {
		c.deliverySpan(tail)
	}
}

// unescaped undoes those escapes of STOMP 1.1 and 1.2 that a destination or a tracestate can have.
var unescaped = strings.NewReplacer(`\c`, ":", `\\`, `\`)

func (c *Conn) deliverySpan(tail []byte) {
	var h traceHeaders
	for line := range bytes.SplitSeq(tail, []byte("\n")) {
		name, value, ok := bytes.Cut(line, []byte(":"))
		if !ok {
			break // The body follows.
		}
		h.note(name, value)
	}
	if h.parent != nil && c.version != frame.V10 {
		h.state, h.destination = []byte(unescaped.Replace(string(h.state))), []byte(unescaped.Replace(string(h.destination)))
	}
	if span := c.startSpan("deliver", trace.SpanKindProducer, h); span != nil {
		span.End()
	}
}
