// Package faultproxy provides a TCP proxy that simulates network failures between a client and a server, such as
// natstomp and NATS. It imports no product code, so the tests of every package can use it.
package faultproxy

import (
	"io"
	"net"
	"sync"
	"testing"
)

// Proxy forwards TCP connections to a server until a test injects a failure. It is safe for concurrent use.
type Proxy struct {
	listener   net.Listener
	targetAddr string
	wg         sync.WaitGroup

	mu                  sync.Mutex // guards the fields below
	resumed             sync.Cond  // signaled when paused becomes false
	conns               map[net.Conn]struct{}
	paused              bool // data and new connections are held back
	isRefusingConns     bool // new connections are closed at once
	isDroppingResponses bool // data from the server is discarded
}

// Start starts a proxy on a loopback port that forwards to targetAddr (host:port). The proxy stops when the test ends.
func Start(tb testing.TB, targetAddr string) *Proxy {
	tb.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		tb.Fatal(err)
	}
	p := &Proxy{listener: listener, targetAddr: targetAddr, conns: map[net.Conn]struct{}{}}
	p.resumed.L = &p.mu
	p.wg.Go(p.acceptLoop)
	tb.Cleanup(func() {
		_ = listener.Close()
		p.Disconnect()
		p.wg.Wait()
	})
	return p
}

// Addr returns the host:port that the proxy listens on.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// URL returns the address of the proxy as a NATS URL.
func (p *Proxy) URL() string { return "nats://" + p.Addr() }

// Pause holds back all data and all new connections until Restore. Connections stay open, and no data is lost.
func (p *Proxy) Pause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paused = true
}

// DisconnectAndPause closes all connections, which loses the data in flight. New connections hang until Restore.
func (p *Proxy) DisconnectAndPause() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paused = true
	p.closeConnsLocked()
}

// Disconnect closes all connections, which loses the data in flight. New connections are closed at once until Restore.
func (p *Proxy) Disconnect() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isRefusingConns, p.paused = true, false
	p.closeConnsLocked()
	p.resumed.Broadcast()
}

// DropResponses discards all data from the server until Restore. Data from the client still reaches the server.
func (p *Proxy) DropResponses() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.isDroppingResponses = true
}

// Restore ends all injected failures.
func (p *Proxy) Restore() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.paused, p.isRefusingConns, p.isDroppingResponses = false, false, false
	p.resumed.Broadcast()
}

func (p *Proxy) closeConnsLocked() {
	for conn := range p.conns {
		_ = conn.Close()
	}
}

func (p *Proxy) acceptLoop() {
	for {
		client, err := p.listener.Accept()
		if err != nil {
			return
		}
		p.wg.Go(func() { p.serve(client) })
	}
}

// serve copies data in both directions until either side closes its connection.
func (p *Proxy) serve(client net.Conn) {
	defer p.closeConn(client)
	if !p.addConn(client) {
		return
	}
	server, err := net.Dial("tcp", p.targetAddr)
	if err != nil {
		return
	}
	defer p.closeConn(server)
	if !p.addConn(server) {
		return
	}
	p.wg.Go(func() {
		_, _ = io.Copy(faultWriter{proxy: p, conn: client, writesToClient: true}, server)
		_ = client.Close()
	})
	_, _ = io.Copy(faultWriter{proxy: p, conn: server}, client)
}

// addConn registers conn and waits while the proxy is paused. It reports whether the proxy accepts connections.
func (p *Proxy) addConn(conn net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.conns[conn] = struct{}{}
	for p.paused {
		p.resumed.Wait()
	}
	return !p.isRefusingConns
}

func (p *Proxy) closeConn(conn net.Conn) {
	_ = conn.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.conns, conn)
}

// faultWriter applies the injected failures to one direction of a connection.
type faultWriter struct {
	proxy          *Proxy
	conn           net.Conn
	writesToClient bool
}

func (w faultWriter) Write(data []byte) (int, error) {
	p := w.proxy
	p.mu.Lock()
	for p.paused {
		p.resumed.Wait()
	}
	shouldDrop := w.writesToClient && p.isDroppingResponses
	p.mu.Unlock()
	if shouldDrop {
		return len(data), nil
	}
	return w.conn.Write(data)
}
