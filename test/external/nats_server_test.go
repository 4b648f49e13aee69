package external_test

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// natsServer is a NATS server in the test process, which can be restarted with the same store and port. It also works
// in a bubble. A test that kills a server uses testserver.NATS instead.
type natsServer struct {
	dir, config string
	port        int
	running     *server.Server
}

// newNATSServer prepares a server without starting it. config is appended to its configuration file.
func newNATSServer(t *testing.T, config string) *natsServer {
	t.Helper()
	return &natsServer{dir: natstest.StoreDir(t), config: config, port: testnet.FreePorts(t, 1)[0]}
}

// startSingleNATS starts a NATS server that is not part of a cluster.
func startSingleNATS(t *testing.T, config string) *natsServer {
	t.Helper()
	s := newNATSServer(t, config)
	s.start(t)
	return s
}

func (s *natsServer) addr() string { return fmt.Sprint("127.0.0.1:", s.port) }
func (s *natsServer) url() string  { return "nats://" + s.addr() }

func (s *natsServer) start(t *testing.T) {
	t.Helper()
	opts, err := server.ProcessConfigFile(rig.WriteFile(t, "nats.conf",
		fmt.Sprintf("listen: %q\njetstream { store_dir: %q, max_file_store: 1TB, max_memory_store: 0 }\n%s\n",
			s.addr(), filepath.Join(s.dir, "store"), s.config)))
	if err != nil {
		t.Fatal(err)
	}
	s.running = natstest.Start(t, opts)
}

func (s *natsServer) stop() {
	s.running.Shutdown()
	s.running.WaitForShutdown()
}

// connectNative connects a native NATS client that reconnects after outages. JetStream drops requests during an
// election, so they time out after the default of 5 s, and a polling caller can ask again.
func connectNative(t *testing.T, url string) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	nc, _ := natstest.Connect(t, url, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.Timeout(nats.DefaultTimeout),
		nats.RetryOnFailedConnect(true), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return nc, js
}

// streamLeader waits until the stream has a leader and returns that server.
func streamLeader(t *testing.T, js jetstream.JetStream, servers []*testserver.NATS, stream string) *testserver.NATS {
	t.Helper()
	var found *testserver.NATS
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), stream)
		if err != nil {
			return err
		}
		for _, n := range servers {
			if c := s.CachedInfo().Cluster; c != nil && c.Leader == n.Name {
				found = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return found
}
