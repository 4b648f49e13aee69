//go:build !linux

package message

import (
	"context"
	"io"
)

// outputPipe is a stub on platforms other than Linux. On Linux, the sub command uses it to detect whether the output
// that it wrote to a pipe has been read.
type outputPipe struct{}

func newOutputPipe(io.Writer) *outputPipe { return nil }

func (*outputPipe) waitDrained(context.Context) error { return nil }
func (*outputPipe) waitClosed(context.Context) error  { return nil }
