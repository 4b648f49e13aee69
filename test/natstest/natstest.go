// Package natstest runs real NATS servers and clients inside a test process. It imports no product code, so the tests
// of every package can use it.
package natstest

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/poll"
)

// Start starts a server without logging or signal handling, waits until it is ready, and stops it when the test ends.
// If JetStream is enabled and opts has no store directory, Start uses [StoreDir].
func Start(tb testing.TB, opts *server.Options) *server.Server {
	tb.Helper()
	opts.NoSigs, opts.NoLog = true, true
	if opts.JetStream && opts.StoreDir == "" {
		opts.StoreDir = StoreDir(tb)
	}
	srv, err := server.NewServer(opts)
	if err != nil {
		tb.Fatal(err)
	}
	srv.Start()
	tb.Cleanup(func() { srv.Shutdown(); srv.WaitForShutdown() })
	if !srv.ReadyForConnections(poll.Timeout) {
		tb.Fatal("the NATS server is not ready")
	}
	return srv
}

// Connect connects a native NATS client to url and closes it when the test ends.
func Connect(tb testing.TB, url string, options ...nats.Option) (*nats.Conn, jetstream.JetStream) {
	tb.Helper()
	nc, err := nats.Connect(url, append([]nats.Option{nats.Timeout(poll.Timeout)}, options...)...)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		tb.Fatal(err)
	}
	return nc, js
}

// InProcess starts a JetStream server that has no port, and connects to it.
func InProcess(tb testing.TB) (*server.Server, *nats.Conn) {
	tb.Helper()
	srv := Start(tb, &server.Options{DontListen: true, JetStream: true})
	nc, _ := Connect(tb, "", nats.InProcessServer(srv))
	return srv, nc
}
