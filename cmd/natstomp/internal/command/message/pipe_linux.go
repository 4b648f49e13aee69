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

// pipePollInterval is how soon a wait for a pipe notices the end of its context.
const pipePollInterval = 100 * time.Millisecond

// outputPipe is an output that keeps what nobody has read yet: what is written to it was not seen by anybody for that.
type outputPipe struct{ fd int }

// newOutputPipe returns w as a pipe, nil if it is none. It gets room for one page: then there is room again when all is read, not before.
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
		return nil // It holds more than that; there is no telling then.
	}
	return p
}

// waitDrained waits until all that was written is read. It returns errOutputClosed if whoever reads has ended before.
func (p *outputPipe) waitDrained(ctx context.Context) error {
	events, err := p.poll(ctx, unix.POLLOUT)
	if err == nil && events&unix.POLLOUT == 0 {
		err = errOutputClosed
	}
	return err
}

// waitClosed waits until nobody reads any more.
func (p *outputPipe) waitClosed(ctx context.Context) error {
	_, err := p.poll(ctx, 0)
	return err
}

// poll waits for events, or until nobody reads.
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
