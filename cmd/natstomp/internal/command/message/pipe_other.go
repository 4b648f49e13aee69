//go:build !linux

package message

import (
	"context"
	"io"
)

// outputPipe is a stub. Only on Linux can sub detect whether its output has been read from a pipe.
type outputPipe struct{}

func newOutputPipe(io.Writer) *outputPipe { return nil }

func (*outputPipe) waitDrained(context.Context) error { return nil }
func (*outputPipe) waitClosed(context.Context) error  { return nil }
