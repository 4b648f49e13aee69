package message

import (
	"context"
	"errors"
	"io"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// pipePollInterval is how often outputPipe checks for a canceled context while it waits for the pipe's reader.
const pipePollInterval = 100 * time.Millisecond

// outputPipe represents stdout when stdout is a pipe. The reading process may exit without reading everything, so the
// sub command acks a message only after the pipe has been drained.
type outputPipe struct{ fd int }

// newOutputPipe returns an outputPipe for w, or nil if w is not a pipe. It shrinks the pipe's buffer to one page. Linux
// reports a pipe of that size as writable only when it is empty, which shows that the reader has read all output.
func newOutputPipe(w io.Writer) *outputPipe {
	f, ok := w.(*os.File)
	if !ok {
		return nil
	}
	info, err := f.Stat()
	if err != nil || info.Mode()&os.ModeNamedPipe == 0 {
		return nil
	}
	p := &outputPipe{int(f.Fd())}
	if _, err := unix.FcntlInt(f.Fd(), unix.F_SETPIPE_SZ, os.Getpagesize()); err != nil {
		// The pipe could not be shrunk, for example because it already holds more than a page. With a larger pipe there
		// is no way to wait until it is empty, so treat the output as an ordinary file.
		return nil
	}
	return p
}

// waitDrained waits until all written data has been read. It returns errOutputClosed if the reader closes the pipe
// first.
func (p *outputPipe) waitDrained(ctx context.Context) error {
	events, err := p.poll(ctx, unix.POLLOUT)
	if err == nil && events&unix.POLLOUT == 0 {
		err = errOutputClosed
	}
	return err
}

// waitClosed waits until the reader closes the pipe.
func (p *outputPipe) waitClosed(ctx context.Context) error {
	_, err := p.poll(ctx, 0)
	return err
}

// poll waits until one of the events occurs or the reader closes the pipe, and returns the events that occurred.
func (p *outputPipe) poll(ctx context.Context, events int16) (int16, error) {
	fds := []unix.PollFd{{Fd: int32(p.fd), Events: events}}
	for {
		n, err := unix.Poll(fds, int(pipePollInterval.Milliseconds()))
		switch {
		case err != nil && !errors.Is(err, syscall.EINTR):
			return 0, err
		case n > 0:
			return fds[0].Revents, nil
		case ctx.Err() != nil:
			return 0, context.Cause(ctx)
		}
	}
}
