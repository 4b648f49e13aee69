package listen

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

// handshakeTimeout is the maximum duration of a handshake.
const handshakeTimeout = 5 * time.Second

// handshakeListener runs a handshake (TLS or PROXY protocol) on each new connection before Accept returns it. The
// handshakes run concurrently, so a slow client does not delay the others.
type handshakeListener struct {
	net.Listener
	handshake  handshakeFunc
	readyConns chan net.Conn
	acceptErrs chan error      // errors from the underlying Accept
	closing    context.Context // canceled by Close
	cancel     context.CancelFunc
	wg         sync.WaitGroup
	closeOnce  sync.Once
	closeErr   error // result of Close
}

// handshakeFunc performs a handshake on nc and returns the connection that Accept should return. It must return when
// ctx is done or nc is closed. After an error the listener closes nc.
type handshakeFunc func(ctx context.Context, nc net.Conn) (net.Conn, error)

// newHandshakeListener returns a listener that runs handshake on each connection of inner, and takes ownership of
// inner. Handshakes are limited in duration. To limit their number, inner must come from PendingPool.Listen.
func newHandshakeListener(inner net.Listener, handshake handshakeFunc) *handshakeListener {
	l := &handshakeListener{Listener: inner, handshake: handshake, readyConns: make(chan net.Conn), acceptErrs: make(chan error)}
	l.closing, l.cancel = context.WithCancel(context.Background())
	l.wg.Go(l.acceptLoop)
	return l
}

// Accept implements net.Listener.
func (l *handshakeListener) Accept() (net.Conn, error) {
	select {
	case nc := <-l.readyConns:
		return nc, nil
	case err := <-l.acceptErrs:
		return nil, err
	case <-l.closing.Done():
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It aborts the handshakes in progress.
func (l *handshakeListener) Close() error {
	l.closeOnce.Do(func() {
		l.closeErr = l.Listener.Close()
		l.cancel()
		l.wg.Wait()
	})
	return l.closeErr
}

func (l *handshakeListener) acceptLoop() {
	for {
		nc, err := l.Listener.Accept()
		if err != nil {
			select {
			case l.acceptErrs <- err:
			case <-l.closing.Done():
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		l.wg.Go(func() { l.runHandshake(nc) })
	}
}

// runHandshake performs one handshake and passes the connection to Accept.
func (l *handshakeListener) runHandshake(nc net.Conn) {
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	stopAbort := context.AfterFunc(l.closing, func() { _ = nc.Close() })
	conn, err := l.handshake(ctx, nc)
	if isAborted := !stopAbort(); isAborted || err != nil {
		_ = nc.Close()
		return
	}
	select {
	case l.readyConns <- conn:
	case <-l.closing.Done():
		_ = nc.Close()
	}
}
