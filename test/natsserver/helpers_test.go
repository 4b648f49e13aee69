package natsserver

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"go/version"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/logger"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// notFixed is the fixedIn of a defect that the newest known version has. Later versions are expected to have it too.
const notFixed = ""

// expectDefect requires the defect in versions before fixedIn, and the correct behavior in all others. advice says what
// a fix changes for natstomp.
func expectDefect(t *testing.T, wasSeen bool, fixedIn, advice string) {
	t.Helper()
	isExpected := fixedIn == notFixed || version.Compare("go"+server.VERSION, "go"+fixedIn) < 0
	switch {
	case wasSeen == isExpected:
		t.Logf("nats-server %s has the defect: %t", server.VERSION, wasSeen)
	case wasSeen:
		t.Errorf("the defect was fixed in %s, but is back in %s; report it, and do not use this version", fixedIn, server.VERSION)
	default:
		t.Errorf("fixed upstream in %s; enter that version in this test. Once natstomp embeds no older one: %s", server.VERSION, advice)
	}
}

func skipUnlessLong(t *testing.T) {
	if os.Getenv("TEST_LONG") != "1" {
		t.Skip("waits for the timers of Raft; set TEST_LONG=1")
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// is reports whether err is target. It fails the test for any other error.
func is(t *testing.T, err, target error) bool {
	t.Helper()
	if !errors.Is(err, target) {
		check(t, err)
	}
	return err != nil
}

func waitUntil(t *testing.T, what string, isDone func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !isDone(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
	}
}

// node is a JetStream server that can be restarted, and a client of it. The tests call their stream S, and
// their consumer C.
type node struct {
	*server.Server
	t       *testing.T
	opts    server.Options
	cluster []*node
	onLog   func(line string) // if set, gets the debug messages and warnings in the goroutine that logs them
	js      jetstream.JetStream
}

func startServer(t *testing.T, opts server.Options) *node {
	n := &node{t: t, opts: opts}
	n.start()
	return n
}

// startCluster starts three servers, and creates a stream with three replicas.
func startCluster(t *testing.T, opts server.Options, cfg jetstream.StreamConfig) []*node {
	opts.Cluster = server.ClusterOpts{Name: rand.Text(), Host: "127.0.0.1", Port: -1}
	nodes := make([]*node, 3)
	for i := range nodes {
		opts.ServerName = fmt.Sprint("n", i)
		nodes[i] = &node{t: t, opts: opts, cluster: nodes}
	}
	for _, n := range nodes {
		n.start()
	}
	waitUntil(t, "the cluster has formed", func() bool {
		return slices.ContainsFunc(nodes, func(n *node) bool { return len(n.JetStreamClusterPeers()) == len(nodes) })
	})
	cfg.Replicas = len(nodes)
	waitUntil(t, "the stream exists", func() bool { _, err := nodes[0].js.CreateStream(t.Context(), cfg); return err == nil })
	return nodes
}

func (n *node) start() {
	n.opts.StoreDir = cmp.Or(n.opts.StoreDir, n.t.TempDir())
	opts := n.opts.Clone()
	opts.JetStream, opts.NoSigs, opts.Host, opts.Port = true, true, "127.0.0.1", -1
	for _, peer := range n.cluster {
		addr := "127.0.0.1:1" // A server that is not running will connect when it starts.
		if peer.Server != nil && peer.Running() {
			addr = peer.ClusterAddr().String()
		}
		opts.Routes = append(opts.Routes, server.RoutesFromStr("nats://"+addr)...)
	}
	srv, err := server.NewServer(opts)
	check(n.t, err)
	if n.onLog != nil {
		srv.SetLogger(logHook{logger.NewFileLogger(os.DevNull, false, false, false, false), n.onLog}, true, false)
	}
	n.Server = srv
	n.t.Cleanup(n.stop)
	srv.Start()
	waitUntil(n.t, "the server is ready", func() bool { return srv.ReadyForConnections(time.Second) })
	nc, err := nats.Connect(srv.ClientURL(), nats.NoReconnect(), nats.Timeout(time.Minute))
	check(n.t, err)
	n.js, err = jetstream.New(nc)
	check(n.t, err)
}

func (n *node) stop() {
	n.Shutdown()
	n.WaitForShutdown()
}

// crash stops the server, and keeps the files that it had before. It is like killing the process.
func (n *node) crash() {
	var dir string
	waitUntil(n.t, "no file disappears during the copy", func() bool {
		dir = n.t.TempDir()
		return os.CopyFS(dir, os.DirFS(n.opts.StoreDir)) == nil
	})
	n.stop()
	n.opts.StoreDir = dir
}

func (n *node) streamFile(name string) string {
	return filepath.Join(n.opts.StoreDir, "jetstream", "$G", "streams", "S", name)
}

func (n *node) createStream(cfg jetstream.StreamConfig) jetstream.Stream {
	s, err := n.js.CreateStream(n.t.Context(), cfg)
	check(n.t, err)
	return s
}

func (n *node) publish(count, size int) {
	for range count {
		_, err := n.js.Publish(n.t.Context(), "S", make([]byte, size))
		check(n.t, err)
	}
}

// raft returns the server's state in the Raft group of the stream ("S-") or the consumer ("C-").
func (n *node) raft(prefix string) server.RaftzGroup {
	for name, group := range (*n.Raftz(&server.RaftzOptions{AccountFilter: "$G"}))["$G"] {
		if strings.HasPrefix(name, prefix) {
			return group
		}
	}
	return server.RaftzGroup{}
}

// state returns the state of the server's own replica of the stream.
func (n *node) state() (state server.StreamState) {
	info, err := n.Jsz(&server.JSzOptions{Accounts: true, Streams: true})
	check(n.t, err)
	for _, account := range info.AccountDetails {
		for _, stream := range account.Streams {
			state = stream.State
		}
	}
	return state
}

func (n *node) leadsStream() bool   { return n.JetStreamIsStreamLeader("$G", "S") }
func (n *node) leadsConsumer() bool { return n.JetStreamIsConsumerLeader("$G", "S", "C") }

// takeOver asks a leader to step down in favor of this server, until it has.
func (n *node) takeOver(subject string, leads func(*node) bool) {
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, n.Name())
	waitUntil(n.t, "the leader has changed", func() bool {
		_, _ = n.js.Conn().Request(subject, request, time.Second) // There is no response during an election.
		return leads(n)
	})
}

type logHook struct {
	server.Logger
	onLog func(line string)
}

func (h logHook) Debugf(format string, v ...any) { h.onLog(fmt.Sprintf(format, v...)) }
func (h logHook) Warnf(format string, v ...any)  { h.onLog(fmt.Sprintf(format, v...)) }
func (h logHook) Errorf(format string, v ...any) { h.onLog(fmt.Sprintf(format, v...)) }

// find waits until one of the nodes matches, and returns it.
func find(t *testing.T, nodes []*node, matches func(*node) bool) *node {
	t.Helper()
	var i int
	waitUntil(t, "a server has the role", func() bool { i = slices.IndexFunc(nodes, matches); return i >= 0 })
	return nodes[i]
}
