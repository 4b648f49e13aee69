package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/tracing"
)

// sendTraced is send within a span, which ends here unless outcome has taken it.
func (c *Conn) sendTraced(f *frame.Frame) error {
	c.span = tracing.StartSend(c.env.Tracer, c.id, f)
	err := c.send(f)
	if c.span != nil {
		tracing.EndSpan(c.span, err)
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
		tracing.EndSpan(span, err)
		done(err)
	}
}

// traceDelivery marks the moment at which a MESSAGE was handed to the connection. c.mu is not held.
func (c *Conn) traceDelivery(tail []byte) {
	if c.env.Tracer != nil {
		tracing.RecordDelivery(c.env.Tracer, c.id, c.version, tail)
	}
}
