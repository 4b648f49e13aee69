package session

import (
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router/compat"
)

// warn records a compatibility warning. header is nil if the warning is about the destination. warn must not keep its
// arguments, which may be part of a frame.
func (c *Conn) warn(rule *compat.Rule, header, destination []byte) {}

// warnAboutHeader returns a function that records compatibility warnings about the headers of f.
func (c *Conn) warnAboutHeader(f *frame.Frame) headers.WarnFunc {
	return func(rule *compat.Rule, header []byte) { c.warn(rule, header, headers.Destination(f.Headers)) }
}
