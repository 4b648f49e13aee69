package listen

import (
	"errors"
	"net"
	"sync"
)

// ErrPaused means that a Pausable refuses connections because it was paused.
var ErrPaused = errors.New("the port is not open yet")

// Pausable is a TCP listener that can refuse connections for a while, and then listen at the same address again. Accept
// blocks in the meantime. The methods are safe for concurrent use.
type Pausable struct {
	addr        net.Addr
	releasePort func()

	mu      sync.Mutex
	changed sync.Cond    // signaled when Accept must stop waiting
	socket  net.Listener // nil unless err is nil
	err     error        // why connections are refused; net.ErrClosed is final
}

// NewPausable closes the TCP listener l, and returns a paused listener with its address.
func NewPausable(l net.Listener) *Pausable {
	_ = l.Close() // The listener is closed even if Close fails.
	p := &Pausable{addr: l.Addr(), releasePort: reservePort(l.Addr()), err: ErrPaused}
	p.changed.L = &p.mu
	return p
}

// Pause makes the operating system refuse new connections. Accepted connections stay open.
func (p *Pausable) Pause() { p.closeSocket(ErrPaused) }

// Resume listens again, unless p is already listening or was closed. After an error, such as an address that is in use,
// it can be called again.
func (p *Pausable) Resume() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.err == nil || errors.Is(p.err, net.ErrClosed) {
		return nil
	}
	p.socket, p.err = net.Listen("tcp", p.addr.String())
	p.changed.Broadcast()
	return p.err
}

// Err returns nil if p is listening, and otherwise ErrPaused, net.ErrClosed or the error of the last Resume.
func (p *Pausable) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// Accept implements net.Listener.
func (p *Pausable) Accept() (net.Conn, error) {
	for {
		p.mu.Lock()
		for p.socket == nil && !errors.Is(p.err, net.ErrClosed) {
			p.changed.Wait()
		}
		socket := p.socket
		p.mu.Unlock()
		if socket == nil {
			return nil, net.ErrClosed
		}
		if nc, err := socket.Accept(); !errors.Is(err, net.ErrClosed) {
			return nc, err
		}
	}
}

// Addr implements net.Listener.
func (p *Pausable) Addr() net.Addr { return p.addr }

// Close implements net.Listener. It always returns nil.
func (p *Pausable) Close() error {
	p.closeSocket(net.ErrClosed)
	p.releasePort()
	return nil
}

func (p *Pausable) closeSocket(reason error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.socket != nil {
		_ = p.socket.Close() // The listener is closed even if Close fails.
	}
	if !errors.Is(p.err, net.ErrClosed) {
		p.socket, p.err = nil, reason
		p.changed.Broadcast()
	}
}
