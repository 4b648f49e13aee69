package external_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// natsServer is a nats-server process that can be stopped and restarted with the same store and port.
type natsServer struct {
	name   string
	dir    string
	port   int
	cmd    *exec.Cmd
	exited chan struct{} // closed when the process has exited
}

// newNATSServer prepares a server without starting it. config is appended to its configuration file.
func newNATSServer(t *testing.T, name string, port int, config string) *natsServer {
	t.Helper()
	s := &natsServer{name: name, dir: natstest.StoreDir(t), port: port}
	text := fmt.Sprintf("server_name: %s\nlisten: \"127.0.0.1:%d\"\njetstream { store_dir: %q, max_file_store: 1TB }\nlog_file: %q\n%s\n",
		name, port, filepath.Join(s.dir, "store"), filepath.Join(s.dir, "log"), config)
	if err := os.WriteFile(s.configPath(), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		s.kill()
		if log, err := os.ReadFile(filepath.Join(s.dir, "log")); t.Failed() && err == nil {
			lines := strings.SplitAfter(string(log), "\n")
			t.Logf("end of the log of %s:\n%s", name, strings.Join(lines[max(0, len(lines)-30):], ""))
		}
	})
	return s
}

func (s *natsServer) configPath() string { return filepath.Join(s.dir, "nats.conf") }

func (s *natsServer) url() string { return fmt.Sprintf("nats://127.0.0.1:%d", s.port) }

// startProcess starts the process without waiting for it to become ready.
func (s *natsServer) startProcess() error {
	binary, err := testserver.Build("nats-server", "github.com/nats-io/nats-server/v2")
	if err != nil {
		return err
	}
	s.cmd = exec.Command(binary, "-c", s.configPath())
	if err := s.cmd.Start(); err != nil {
		return err
	}
	exited := make(chan struct{})
	s.exited = exited
	go func(cmd *exec.Cmd) {
		defer close(exited)
		_ = cmd.Wait() // The exit status is irrelevant, because the test kills the process.
	}(s.cmd)
	return nil
}

// start starts the process and waits until its port is open.
func (s *natsServer) start(t *testing.T) {
	t.Helper()
	if err := s.startProcess(); err != nil {
		t.Fatal(err)
	}
	poll.Until(t, func() error {
		nc, err := net.Dial("tcp", fmt.Sprintf("127.0.0.1:%d", s.port))
		if err == nil {
			_ = nc.Close()
		}
		return err
	})
}

// kill sends SIGKILL to the server and waits for it to exit. The stop method does the same with SIGTERM. Neither does
// anything if the server is not running.
func (s *natsServer) kill() { s.signalAndWait(syscall.SIGKILL) }
func (s *natsServer) stop() { s.signalAndWait(syscall.SIGTERM) }

func (s *natsServer) signalAndWait(signal os.Signal) {
	if s.cmd == nil {
		return
	}
	_ = s.cmd.Process.Signal(signal) // The process may already have exited.
	<-s.exited
	s.cmd = nil
}

// startSingleNATS starts a NATS server that is not part of a cluster.
func startSingleNATS(t *testing.T, config string) *natsServer {
	t.Helper()
	s := newNATSServer(t, "single", testnet.FreePorts(t, 1)[0], config)
	s.start(t)
	return s
}

// startNATSCluster starts a cluster of three servers and waits until it can create a stream with three replicas.
func startNATSCluster(t *testing.T) []*natsServer {
	t.Helper()
	ports := testnet.FreePorts(t, 6)
	var routes []string
	for _, p := range ports[3:] {
		routes = append(routes, fmt.Sprintf("nats-route://127.0.0.1:%d", p))
	}
	servers := make([]*natsServer, 3)
	for i := range servers {
		config := fmt.Sprintf("cluster { name: c, listen: \"127.0.0.1:%d\", routes: [%s] }", ports[3+i], strings.Join(routes, ","))
		servers[i] = newNATSServer(t, fmt.Sprintf("n%d", i+1), ports[i], config)
		if err := servers[i].startProcess(); err != nil {
			t.Fatal(err)
		}
	}
	_, js := connectNative(t, joinURLs(servers))
	poll.Until(t, func() error {
		cfg := jetstream.StreamConfig{Name: "formed", Subjects: []string{"formed"}, Replicas: 3, Storage: jetstream.MemoryStorage}
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			return err
		}
		return js.DeleteStream(t.Context(), "formed")
	})
	return servers
}

func joinURLs(servers []*natsServer) string {
	var urls []string
	for _, s := range servers {
		urls = append(urls, s.url())
	}
	return strings.Join(urls, ",")
}

// connectNative connects a native NATS client that reconnects after outages.
func connectNative(t *testing.T, url string) (*nats.Conn, jetstream.JetStream) {
	t.Helper()
	return natstest.Connect(t, url, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.Timeout(nats.DefaultTimeout),
		nats.RetryOnFailedConnect(true), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
}

// streamLeader waits until the stream has a leader and returns that server.
func streamLeader(t *testing.T, js jetstream.JetStream, servers []*natsServer, stream string) *natsServer {
	t.Helper()
	var found *natsServer
	poll.Until(t, func() error {
		s, err := js.Stream(t.Context(), stream)
		if err != nil {
			return err
		}
		for _, n := range servers {
			if c := s.CachedInfo().Cluster; c != nil && c.Leader == n.name {
				found = n
				return nil
			}
		}
		return errors.New("no leader")
	})
	return found
}
