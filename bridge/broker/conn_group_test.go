package broker_test

import (
	"bytes"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer // guarded by mu
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// startThreeServers starts three independent JetStream servers, and returns them with their comma-separated addresses.
func startThreeServers(t *testing.T) (servers []*server.Server, addressList string) {
	t.Helper()
	for range 3 {
		srv, address := startNATS(t, `lame_duck_grace_period: "10ms"`)
		servers = append(servers, srv)
		addressList += "," + address
	}
	return servers, addressList[1:]
}

// checkSameServer returns nil if all connections of b are up and on the same server.
func checkSameServer(b *broker.Broker) error {
	if err := b.CheckReady(); err != nil {
		return err
	}
	for _, nc := range []*broker.Conn{b.ControlConn, b.WildcardConn} {
		if nc.ConnectedServerId() != b.DataConn.ConnectedServerId() {
			return errors.New("the connections are on different servers")
		}
	}
	return nil
}

func TestConnectionsMoveTogether(t *testing.T) {
	t.Parallel()
	servers, addressList := startThreeServers(t)
	b, err := connectExternal(t, func(c *broker.Config) { c.URL = addressList })
	if err != nil {
		t.Fatal(err)
	}
	if err := checkSameServer(b); err != nil {
		t.Fatal(err)
	}
	for range 2 { // Stop two of the three servers, one after the other.
		serverID := b.DataConn.ConnectedServerId()
		for _, srv := range servers {
			if srv.ID() == serverID {
				srv.Shutdown()
			}
		}
		poll.Until(t, func() error {
			if b.DataConn.ConnectedServerId() == serverID {
				return errors.New("still connected to the stopped server")
			}
			return checkSameServer(b)
		})
	}
}

// TestOneConnectionBreaks checks that a single broken connection reconnects to the server that the other connections
// use.
func TestOneConnectionBreaks(t *testing.T) {
	t.Parallel()
	_, list := startThreeServers(t)
	b, err := connectExternal(t, func(c *broker.Config) { c.URL = list })
	if err != nil {
		t.Fatal(err)
	}
	serverID := b.DataConn.ConnectedServerId()
	for i, nc := range []*broker.Conn{b.DataConn, b.ControlConn, b.WildcardConn} {
		role := broker.Role(i)
		generationBefore := nc.ReconnectGeneration()
		if err := nc.ForceReconnect(); err != nil {
			t.Fatal(err)
		}
		poll.Until(t, func() error {
			if nc.ReconnectGeneration() == generationBefore {
				return errors.New("not reconnected")
			}
			return checkSameServer(b)
		})
		if got := b.DataConn.ConnectedServerId(); got != serverID {
			t.Errorf("%s: all moved to %s, want them to stay on %s", role, got, serverID)
		}
	}
}

// TestLameDuck checks that all connections move to the same new server when a server in lame duck mode closes them one
// by one.
func TestLameDuck(t *testing.T) {
	t.Parallel()
	servers, list := startThreeServers(t)
	b, err := connectExternal(t, func(c *broker.Config) { c.URL = list })
	if err != nil {
		t.Fatal(err)
	}
	reconnected := make(chan broker.Role, 16)
	b.OnReconnect(func(r broker.Role) { reconnected <- r })
	serverID := b.DataConn.ConnectedServerId()
	for _, srv := range servers {
		if srv.ID() == serverID {
			go srv.LameDuckShutdown()
		}
	}
	poll.Until(t, func() error {
		if b.DataConn.ConnectedServerId() == serverID {
			return errors.New("still connected to the server in lame duck mode")
		}
		return checkSameServer(b)
	})
	reconnectedRoles := map[broker.Role]bool{}
	for len(reconnectedRoles) < 3 {
		select {
		case r := <-reconnected:
			reconnectedRoles[r] = true
		case <-time.After(poll.Timeout):
			t.Fatalf("got reconnects of %v, want all three", reconnectedRoles)
		}
	}
}
