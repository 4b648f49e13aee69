package listen_test

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

type writeCountingConn struct {
	net.Conn
	writeCount int
}

func (c *writeCountingConn) Write(p []byte) (int, error) {
	c.writeCount++
	return c.Conn.Write(p)
}

// TestBatchTLSRecords checks that a batch takes few writes, and that it reports a peer that has stopped reading.
func TestBatchTLSRecords(t *testing.T) {
	t.Parallel()
	cert := rig.Authority().Sign(x509.Certificate{}, time.Now().Add(time.Hour))
	synctest.Test(t, func(t *testing.T) {
		inner, peer := net.Pipe()
		socket := &writeCountingConn{Conn: inner}
		nc, err := listen.WithStallTimeout(singleConnListener{nc: socket}, time.Second).Accept()
		if err != nil {
			t.Fatal(err)
		}
		server := tls.Server(nc, &tls.Config{Certificates: []tls.Certificate{cert}})
		want := bytes.Repeat([]byte("0123456789"), 40_000)
		go func() {
			got := make([]byte, len(want))
			client := tls.Client(peer, &tls.Config{InsecureSkipVerify: true})
			if _, err := io.ReadFull(client, got); err != nil || !bytes.Equal(got, want) {
				t.Errorf("the client has read other data, or failed with %v", err)
			}
		}()
		if err := server.Handshake(); err != nil {
			t.Fatal(err)
		}
		writeBatch := func(data []byte) error {
			return listen.BatchTLSRecords(server, func() error {
				_, err := server.Write(data)
				return err
			})
		}
		socket.writeCount = 0
		if err := errors.Join(writeBatch(want[:50_000]), writeBatch(want[50_000:])); err != nil || socket.writeCount != 3 {
			t.Errorf("got %v after %d writes, want 3 writes", err, socket.writeCount)
		}
		if err := writeBatch([]byte("unread")); !errors.Is(err, os.ErrDeadlineExceeded) || !listen.WasClosedByStall(server) {
			t.Errorf("got %v, want a stall", err)
		}
	})
}
