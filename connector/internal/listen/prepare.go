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
	// handshakeTime bounds a handshake.
	handshakeTime = 5 * time.Second
	// maxHandshakes bounds those that are under way. One more ends the oldest: who has not finished while so many others came
	// is hardly a client.
	maxHandshakes = 512
)

// preparer is a listener whose connections have a handshake of some kind behind them, so that nobody waits for that of another.
type preparer struct {
	net.Listener
	shake  handshake
	ready  chan net.Conn
	failed chan error // of Accept below
	done   chan struct{}
	work   sync.WaitGroup
	close  sync.Once
	err    error // of Close; set before done is closed

	mu      sync.Mutex
	closing bool       // guarded by mu
	pending *list.List // guarded by mu; of net.Conn, the oldest first
}

// handshake makes of a connection what Accept returns. After an error the connection is closed. It ends with ctx, or when the connection is closed.
type handshake func(ctx context.Context, nc net.Conn) (net.Conn, error)

// prepare returns a listener that does a handshake on each connection of l, and owns l. Handshakes are bounded in number and time. Close
// ends what is under way.
func prepare(l net.Listener, shake handshake) *preparer {
	p := &preparer{
		Listener: l, shake: shake, pending: list.New(),
		ready: make(chan net.Conn), failed: make(chan error), done: make(chan struct{}),
	}
	p.work.Go(p.acceptAll)
	return p
}

// Accept implements net.Listener.
func (p *preparer) Accept() (net.Conn, error) {
	select {
	case nc := <-p.ready:
		return nc, nil
	case err := <-p.failed:
		return nil, err
	case <-p.done:
		return nil, net.ErrClosed
	}
}

// Close implements net.Listener. Handshakes that are under way are cut off.
func (p *preparer) Close() error {
	p.close.Do(func() {
		p.err = p.Listener.Close()
		close(p.done)
		p.mu.Lock()
		p.closing = true
		for e := p.pending.Front(); e != nil; e = e.Next() {
			_ = e.Value.(net.Conn).Close() // It is of no use any more.
		}
		p.mu.Unlock()
		p.work.Wait()
	})
	return p.err
}

func (p *preparer) acceptAll() {
	for {
		nc, err := p.Listener.Accept()
		if err != nil {
			select {
			case p.failed <- err:
			case <-p.done:
			}
			if errors.Is(err, net.ErrClosed) {
				return
			}
			continue
		}
		if e := p.enter(nc); e != nil {
			p.work.Go(func() { p.serve(nc, e) })
		}
	}
}

// enter notes a handshake that begins, and ends the oldest if there are too many.
func (p *preparer) enter(nc net.Conn) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closing {
		_ = nc.Close() // Nobody was promised anything.
		return nil
	}
	if p.pending.Len() >= maxHandshakes {
		oldest := p.pending.Front()
		_ = oldest.Value.(net.Conn).Close() // Its handshake ends with that.
		p.pending.Remove(oldest)
	}
	return p.pending.PushBack(nc)
}

func (p *preparer) leave(e *list.Element) {
	p.mu.Lock()
	p.pending.Remove(e) // Does nothing if it was removed before.
	p.mu.Unlock()
}

// serve does one handshake and hands the connection over.
func (p *preparer) serve(nc net.Conn, e *list.Element) {
	defer p.leave(e)
	ctx, cancel := context.WithTimeout(context.Background(), handshakeTime)
	defer cancel()
	prepared, err := p.shake(ctx, nc)
	if err != nil {
		_ = nc.Close() // It is of no use any more.
		return
	}
	select {
	case p.ready <- prepared:
	case <-p.done:
		_ = nc.Close() // Nobody was promised anything.
	}
}
