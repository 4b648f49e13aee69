//go:build !linux

package message

import (
	"context"
	"io"
)

// outputPipe is an output that keeps what nobody has read yet. Here there is no telling what was read.
type outputPipe struct{}

func newOutputPipe(io.Writer) *outputPipe { return nil }

func (*outputPipe) loaded(context.Context) error     { return nil }
func (*outputPipe) waitClosed(context.Context) error { return nil }
