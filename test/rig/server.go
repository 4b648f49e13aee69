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
	"github.com/natstomp/natstomp/connector/logging"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
)

// Server is a natstomp server that runs in the test process, with its own embedded NATS server.
type Server struct {
	*connector.Server
	// Log collects the server's log output.
	Log *Log

	tb   testing.TB
	stop func()
}

// Config returns a configuration with a single TCP listener on a free port, and an embedded NATS server that has no
// port and stores its data in storeDir.
func Config(storeDir string) connector.Config {
	cfg := connector.DefaultConfig()
	cfg.Listeners.TCP.Address = "127.0.0.1:0"
	cfg.Listeners.WS.Address, cfg.Listeners.Admin.Address = "off", "off"
	cfg.NATS.Embedded.Listen = "off"
	cfg.NATS.Embedded.StoreDir = storeDir
	cfg.NATS.Embedded.Durability = "os"
	return cfg
}

// Start starts a server with a temporary store, and stops it when the test ends. If configure is not nil, it may modify
// the result of [Config] first. The server logs all levels as JSON.
func Start(tb testing.TB, configure func(*connector.Config)) *Server {
	tb.Helper()
	s := &Server{tb: tb, Log: &Log{}}
	cfg := Config(natstest.StoreDir(tb))
	cfg.Logger = s.Log.Logger()
	if configure != nil {
		configure(&cfg)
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

// Shutdown shuts the server down. It fails the test on an error, or if that takes longer than [poll.Timeout].
func Shutdown(tb testing.TB, s *connector.Server) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), poll.Timeout)
	defer cancel()
	if err := s.Shutdown(ctx); err != nil {
		tb.Errorf("Shutdown: %v", err)
	}
}

// Stop stops the server. Further calls have no effect.
func (s *Server) Stop() { s.stop() }

// ListenerAddr returns the address of the named listener, such as "tcp" or "admin". The test fails if there is none.
func (s *Server) ListenerAddr(listenerName string) string {
	s.tb.Helper()
	for _, l := range s.Status().Listeners {
		if l.Name == listenerName {
			return l.Address
		}
	}
	s.tb.Fatalf("there is no listener %s", listenerName)
	return ""
}

// DialOptions selects how a client connects to a [Server].
type DialOptions struct {
	Listener  string      // One of "tcp", "tls", "ws" and "wss". The default is "tcp".
	LocalAddr net.Addr    // The client's own address. If nil, the system chooses it.
	TLS       *tls.Config // If nil, the client trusts Authority and presents no certificate.
	Header    http.Header // Extra headers for the WebSocket handshake.
}

// Open opens a connection without sending CONNECT. The caller must close it.
func (s *Server) Open(opts DialOptions) (*stompclient.Conn, error) {
	if opts.Listener == "" {
		opts.Listener = "tcp"
	}
	if opts.TLS == nil {
		opts.TLS = Authority().ClientConfig()
	}
	dialer := &net.Dialer{LocalAddr: opts.LocalAddr, Timeout: poll.Timeout}
	address := s.ListenerAddr(opts.Listener)
	var nc net.Conn
	var err error
	switch opts.Listener {
	case "tcp":
		nc, err = dialer.Dial("tcp", address)
	case "tls":
		nc, err = tls.DialWithDialer(dialer, "tcp", address, opts.TLS)
	default:
		client := &http.Client{Transport: &http.Transport{DialContext: dialer.DialContext, TLSClientConfig: opts.TLS, DisableKeepAlives: true}}
		return stompclient.DialWebSocketWithClient(client, opts.Listener+"://"+address+"/stomp", opts.Header)
	}
	if err != nil {
		return nil, err
	}
	return stompclient.NewConn(nc), nil
}

// Dial is like [Server.Open], but returns a [Client] and fails the test on an error.
func (s *Server) Dial(opts DialOptions) *Client {
	s.tb.Helper()
	conn, err := s.Open(opts)
	if err != nil {
		s.tb.Fatal(err)
	}
	return NewClient(s.tb, conn)
}

// Log is a log buffer that is safe for concurrent use. The zero value is an empty log.
type Log struct {
	queue *logging.Queue // The handler that Logger created. It is nil if Logger was not called.

	mu   sync.Mutex
	text bytes.Buffer
}

// Logger returns a logger that writes records of all levels to l as JSON. Call it at most once, before any other
// method.
func (l *Log) Logger() *slog.Logger {
	l.queue = logging.NewQueue(slog.NewJSONHandler(l, &slog.HandlerOptions{Level: slog.LevelDebug}))
	return slog.New(l.queue)
}

// Write implements io.Writer.
func (l *Log) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

// String returns the log so far. It first waits for the records that are still queued in the logger.
func (l *Log) String() string {
	if l.queue != nil {
		l.queue.Flush(poll.Timeout)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
