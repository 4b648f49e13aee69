package listen

import (
	"container/list"
	"context"
	"errors"
	"net"
	"sync"
	"time"
)

const (
	// handshakeTimeout is the maximum duration of a handshake.
	handshakeTimeout = 5 * time.Second
	// maxConcurrentHandshakes limits the number of handshakes in progress. At the limit, a new connection aborts the
	// oldest handshake. Real clients finish quickly, so the oldest handshake is the least likely to belong to one.
	maxConcurrentHandshakes = 512
)

// handshakeListener runs a handshake (TLS or PROXY protocol) on each new connection before Accept returns it. The
// handshakes run concurrently, so a slow client does not delay the others.
type handshakeListener struct {
	net.Listener
	handshake  handshakeFunc
	readyConns chan net.Conn
	acceptErrs chan error // errors from the underlying Accept
	done       chan struct{}
	wg         sync.WaitGroup
	closeOnce  sync.Once
	closeErr   error // result of Close; set before done is closed

	mu               sync.Mutex
	isClosing        bool       // guarded by mu
	handshakingConns *list.List // guarded by mu; the net.Conn of each handshake in progress, oldest first
}

// handshakeFunc performs a handshake on nc and returns the connection that Accept should return. It must return when
// ctx is done or nc is closed. After an error the listener closes nc.
type handshakeFunc func(ctx context.Context, nc net.Conn) (net.Conn, error)

// newHandshakeListener returns a listener that runs handshake on each connection of inner, and takes ownership of
// inner. Handshakes are limited in number and duration.
func newHandshakeListener(inner net.Listener, handshake handshakeFunc) *handshakeListener {
	l := &handshakeListener{
		Listener: inner, handshake: handshake, handshakingConns: list.New(),
		readyConns: make(chan net.Conn), acceptErrs: make(chan error), done: make(chan struct{}),
	}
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
	case <-l.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. It aborts the handshakes in progress.
func (l *handshakeListener) Close() error {
	l.closeOnce.Do(func() {
		l.closeErr = l.Listener.Close()
		close(l.done)
		l.mu.Lock()
		l.isClosing = true
		for e := l.handshakingConns.Front(); e != nil; e = e.Next() {
			_ = e.Value.(net.Conn).Close()
		}
		l.mu.Unlock()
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
			case <-l.done:
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		if e := l.trackHandshake(nc); e != nil {
			l.wg.Go(func() { l.runHandshake(nc, e) })
		}
	}
}

// trackHandshake registers a new handshake and aborts the oldest handshake if there are too many. If the listener is
// closing, trackHandshake closes nc and returns nil.
func (l *handshakeListener) trackHandshake(nc net.Conn) *list.Element {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.isClosing {
		_ = nc.Close()
		return nil
	}
	if l.handshakingConns.Len() >= maxConcurrentHandshakes {
		oldestHandshake := l.handshakingConns.Front()
		_ = oldestHandshake.Value.(net.Conn).Close() // Closing the connection makes its handshake fail.
		l.handshakingConns.Remove(oldestHandshake)
	}
	return l.handshakingConns.PushBack(nc)
}

func (l *handshakeListener) untrackHandshake(e *list.Element) {
	l.mu.Lock()
	l.handshakingConns.Remove(e) // This does nothing if the handshake was already removed to make room for a newer one.
	l.mu.Unlock()
}

// runHandshake performs one handshake and passes the connection to Accept.
func (l *handshakeListener) runHandshake(nc net.Conn, e *list.Element) {
	defer l.untrackHandshake(e)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTimeout)
	defer cancel()
	conn, err := l.handshake(ctx, nc)
	if err != nil {
		_ = nc.Close()
		return
	}
	select {
	case l.readyConns <- conn:
	case <-l.done:
		_ = nc.Close()
	}
}
