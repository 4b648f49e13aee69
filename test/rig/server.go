package rig

import (
	"bytes"
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/logqueue"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
)

// Server is a server in this process, on an embedded NATS of its own.
type Server struct {
	*connector.Server
	// Log is what it logs.
	Log *Log

	tb   testing.TB
	stop func()
}

// Config is that of a server on a store directory with one listener, for TCP. Its NATS has no port.
func Config(store string) connector.Config {
	cfg := connector.DefaultConfig()
	cfg.Listeners.TCP.Address = "127.0.0.1:0"
	cfg.Listeners.WS.Address, cfg.Listeners.Admin.Address = "off", "off"
	cfg.NATS.Embedded.Listen = "off"
	cfg.NATS.Embedded.StoreDir = store
	cfg.NATS.Embedded.Durability = "os"
	return cfg
}

// Start starts a server with a store of its own, whose Config was changed; change may be nil. The log has everything,
// in JSON. The test's end stops the server.
func Start(tb testing.TB, change func(*connector.Config)) *Server {
	tb.Helper()
	s := &Server{tb: tb, Log: &Log{}}
	cfg := Config(natstest.StoreDir(tb))
	cfg.Logger = s.Log.Logger()
	if change != nil {
		change(&cfg)
	}
	var err error
	if s.Server, err = connector.New(cfg); err != nil {
		tb.Fatal(err)
	}
	if err := s.Start(tb.Context()); err != nil {
		tb.Fatal(err)
	}
	s.stop = sync.OnceFunc(func() { Shutdown(tb, s.Server) })
	tb.Cleanup(func() {
		s.Stop()
		if tb.Failed() {
			lines := strings.SplitAfter(s.Log.String(), "\n")
			tb.Logf("end of the log:\n%s", strings.Join(lines[max(0, len(lines)-60):], ""))
		}
	})
	return s
}

// Shutdown stops a server within poll.Timeout.
func Shutdown(tb testing.TB, s *connector.Server) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		tb.Errorf("Shutdown: %v", err)
	}
}

// Stop stops the server. Further calls do nothing.
func (s *Server) Stop() { s.stop() }

// ListenerAddr returns the address of a listener.
func (s *Server) ListenerAddr(listener string) string {
	s.tb.Helper()
	for _, l := range s.Status().Listeners {
		if l.Name == listener {
			return l.Address
		}
	}
	s.tb.Fatalf("there is no listener %s", listener)
	return ""
}

// DialOptions is how a client comes.
type DialOptions struct {
	Listener  string      // The listener: tcp, tls, ws, wss; tcp if empty.
	LocalAddr net.Addr    // The client's address; nil: any.
	TLS       *tls.Config // nil: the Authority is trusted and no certificate shown.
	Header    http.Header // Of the WebSocket handshake.
}

// Open opens a connection and sends nothing. The caller closes it.
func (s *Server) Open(v DialOptions) (*stompclient.Conn, error) {
	if v.Listener == "" {
		v.Listener = "tcp"
	}
	if v.TLS == nil {
		v.TLS = Authority().ClientConfig()
	}
	dialer := &net.Dialer{LocalAddr: v.LocalAddr, Timeout: poll.Timeout}
	address := s.ListenerAddr(v.Listener)
	var nc net.Conn
	var err error
	switch v.Listener {
	case "tcp":
		nc, err = dialer.Dial("tcp", address)
	case "tls":
		nc, err = tls.DialWithDialer(dialer, "tcp", address, v.TLS)
	default:
		client := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: v.TLS, DisableKeepAlives: true}}
		return stompclient.DialWebSocketWithClient(client, v.Listener+"://"+address+"/stomp", v.Header)
	}
	if err != nil {
		return nil, err
	}
	return stompclient.NewConn(nc), nil
}

// Dial is Open for a client of the test.
func (s *Server) Dial(v DialOptions) *Client {
	s.tb.Helper()
	conn, err := s.Open(v)
	if err != nil {
		s.tb.Fatal(err)
	}
	return NewClient(s.tb, conn)
}

// Log is a text that is safe for concurrent use. The zero value is empty.
type Log struct {
	queue *logqueue.Handler // what Logger has given away; nil: nothing

	mu   sync.Mutex
	text bytes.Buffer
}

// Logger returns a logger that writes everything to l, in JSON. Call it at most once, before anything else.
func (l *Log) Logger() *slog.Logger {
	l.queue = logqueue.New(slog.NewJSONHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
	return slog.New(l.queue)
}

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// String returns what was written so far, with all that was given to the logger.
func (l *Log) String() string {
	if l.queue != nil {
		l.queue.Flush(poll.Timeout)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
