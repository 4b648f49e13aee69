package session

import "github.com/natstomp/natstomp/connector/frame"

// handleTracedSend runs handleSend in a tracing span. If the SEND completes asynchronously, the callback from
// withSpanEnd ends the span. Otherwise the span ends when handleSend returns.
func (c *Conn) handleTracedSend(f *frame.Frame) error {
	c.sendSpan = startSendSpan(c.env.Tracer, c.id, f)
	err := c.handleSend(f)
	if c.sendSpan != nil {
		EndSpan(c.sendSpan, err)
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
		EndSpan(span, err)
		done(err)
	}
}

// traceDelivery records a span for a MESSAGE that has been queued. The caller must not hold c.mu.
func (c *Conn) traceDelivery(headersAndBody []byte) {
	if c.env.Tracer != nil {
		recordDeliverySpan(c.env.Tracer, c.id, c.version, headersAndBody)
	}
}
