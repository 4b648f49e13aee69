package operate_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// startExtraNode starts an additional node that uses the same NATS server as the two nodes that all tests share. The
// node stops when the test ends.
func startExtraNode(t *testing.T, args ...string) *node {
	t.Helper()
	firstNode, _ := sharedNodes(t)
	return &node{testserver.Start(t, append([]string{"--limits-queues", "0", "--nats-url", firstNode.NATSURL}, args...)...), t}
}

// listConnections runs "connections ls" with the given arguments and returns the listed ids and the total count.
func (n *node) listConnections(args ...string) (ids []string, total int) {
	n.t.Helper()
	var page struct {
		Connections []struct{ ID, Node string }
		Total       int
	}
	if err := json.Unmarshal([]byte(n.run(append([]string{"connections", "ls", "--output", "json"}, args...)...)), &page); err != nil {
		n.t.Fatal(err)
	}
	for _, c := range page.Connections {
		ids = append(ids, c.ID)
	}
	return ids, page.Total
}

// TestConnectionsOfAllNodes checks that the connections commands work across nodes. Any node must be able to search,
// page through, show and kick the connections of all nodes. If a node does not respond, the list must say so.
func TestConnectionsOfAllNodes(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	extraNode := startExtraNode(t)
	clients := map[string]*rig.Client{}
	for _, n := range []*node{firstNode, secondNode, extraNode} {
		for _, name := range []string{"ann", "ben", "\x1b[31mred"} {
			c := rig.Connect(t, n.TCPAddr, "login", "paged-"+name)
			c.SendFrameWithReceipt(rig.Subscribe("s", "/topic/paged/"+strings.Trim(name, "\x1b[")))
			clients[n.TCPAddr+name] = c
		}
	}
	if _, total := secondNode.listConnections("--search", "PAGED-"); total != 3 {
		t.Errorf("got %d sessions of one node, want 3", total)
	}
	poll.True(t, "all nodes know each other", func() bool {
		_, total := secondNode.listConnections("--cluster", "--search", "paged-")
		return total == 9
	})
	listedIDs := map[string]bool{}
	for _, offset := range []string{"0", "4", "8"} {
		ids, total := firstNode.listConnections("--cluster", "--search", "paged-", "--limit", "4", "--offset", offset)
		for _, id := range ids {
			listedIDs[id] = true
		}
		if total != 9 {
			t.Errorf("got %d, want 9 sessions", total)
		}
	}
	if len(listedIDs) != 9 {
		t.Errorf("got %d sessions on three pages, want 9", len(listedIDs))
	}
	if out := firstNode.run("top", "--cluster"); strings.Contains(out, "\x1b") || !strings.Contains(out, "paged-?[31mred") {
		t.Errorf("got %q", out)
	}
	ids, _ := extraNode.listConnections("--search", "/topic/paged/ben")
	if len(ids) != 1 {
		t.Fatalf("got %v, want one", ids)
	}
	if out := firstNode.run("connections", "show", ids[0]); !strings.Contains(out, "paged-ben") {
		t.Errorf("got %s", out)
	}
	firstNode.run("connections", "kick", ids[0])
	if f := clients[extraNode.TCPAddr+"ben"].ReadAny(); f.Command != "ERROR" || f.Get("message") != "disconnected by an operator" {
		t.Errorf("got %s", f)
	}
	_ = clients[extraNode.TCPAddr+"ben"].Close()
	poll.True(t, "the session is closed", func() bool {
		_, total := extraNode.listConnections("--search", "paged-ben")
		return total == 0
	})
	firstNode.expectFailure("connection not found", "connections", "kick", ids[0])
	firstNode.expectFailure("connection "+ids[0]+" not found", "connections", "show", ids[0])

	if err := syscall.Kill(extraNode.PID(), syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	out := firstNode.run("connections", "ls", "--cluster", "--search", "paged-")
	if err := syscall.Kill(extraNode.PID(), syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(out, "these nodes did not respond: ") || strings.Count(out, "paged-") != 6 {
		t.Errorf("with a node that is suspended: got %s", out)
	}
}

// TestDrain checks that draining a node closes its sessions without an ERROR, requeues their unacked messages and
// rejects new connections.
func TestDrain(t *testing.T) {
	firstNode, _ := sharedNodes(t)
	n := startExtraNode(t)
	sender, consumer := rig.Connect(t, firstNode.TCPAddr), rig.Connect(t, n.TCPAddr)
	sender.SendFrameWithReceipt(rig.Send("/queue/drained", "held"))
	consumer.SendFrameWithReceipt(rig.Subscribe("s", "/queue/drained", "ack", "client"))
	consumer.ReadAny()
	if out := n.run("drain"); !strings.Contains(out, "closed 1 connection.") {
		t.Errorf("got %s", out)
	}
	if f, err := consumer.Read(poll.Timeout); err == nil {
		t.Errorf("got %s, want the connection closed", f)
	}
	if c, err := rig.Open(n.TCPAddr); err == nil {
		_ = c.Close()
		t.Error("a drained node accepted a new session")
	}
	if text, err := n.Readiness(); err != nil || !strings.Contains(text, "drained") {
		t.Errorf("got %q, %v", text, err)
	}
	sender.SendFrameWithReceipt(rig.Subscribe("s", "/queue/drained"))
	if f := sender.ReadAny(); string(f.Body) != "held" {
		t.Errorf("got %s", f)
	}
}

// TestLogLevel checks that the log-level command shows and changes the level of a running node.
func TestLogLevel(t *testing.T) {
	n := startExtraNode(t, "--log-level", "warn")
	if out := n.run("log-level"); out != "warn\n" {
		t.Errorf("got %q", out)
	}
	if out := n.run("log-level", "debug"); out != "debug\n" {
		t.Errorf("got %q", out)
	}
	rig.Connect(t, n.TCPAddr)
	n.WaitForLog(t, "client.connected")
	n.expectFailure("must be debug, info, warn or error", "log-level", "loud")
}

// TestExplainRunning checks that "policy explain --running" evaluates the policy that the server has loaded.
func TestExplainRunning(t *testing.T) {
	file := filepath.Join(t.TempDir(), "policy.csv")
	if err := os.WriteFile(file, []byte("p, role:shop, queues, orders.*, write, allow\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := startExtraNode(t, "--authz-policy", file)
	explainArgs := []string{"policy", "explain", "--running", "--identity", "anna"}
	if out := n.run(append(explainArgs, "write", "/queue/orders/eu")...); !strings.HasPrefix(out, "denied: no rule allows the request") {
		t.Errorf("got %s", out)
	}
	if out := n.run(append(explainArgs, "--role", "shop", "write", "/queue/orders.eu")...); !strings.HasPrefix(out, "allowed: line 1 allows the request\n  policy:1: p, role:shop,") {
		t.Errorf("got %s", out)
	}
	n.expectFailure("is invalid", append(explainArgs, "write", "/queue/*")...)
	n.expectFailure("must be read or write", append(explainArgs, "eat", "/queue/x")...)
	firstNode, _ := sharedNodes(t)
	if out := firstNode.run(append(explainArgs, "write", "/queue/orders/eu")...); !strings.HasPrefix(out, "allowed: no policy is configured") {
		t.Errorf("got %s", out)
	}
}
