package cluster_test

import (
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// cluster is one or more natstomp processes whose addresses do not change when they restart.
type cluster struct {
	nodes []*testserver.Server
	args  [][]string // the arguments of each node's serve command, followed by those of the nodes that join later
	// proxies has, for each node, the proxies through which it exchanges data with other nodes or with NATS.
	proxies [][]*faultproxy.Proxy
	servers []*testserver.NATS // nil with embedded NATS
}

// newPartitionableCluster prepares the commands of the high-availability guide, for nodes that reach each other only
// through proxies. The nodes start in groups, each of which ends at one of the sizes. A node lists its own group and
// the earlier ones in cluster.routes.
func newPartitionableCluster(t *testing.T, sizes ...int) *cluster {
	t.Helper()
	c := &cluster{args: commandsFromGuide(t), proxies: make([][]*faultproxy.Proxy, slices.Max(sizes))}
	for node := len(c.args); node < len(c.proxies); node++ {
		name := fmt.Sprint("node-", node+1)
		c.args = append(c.args, slices.Clone(c.args[0]))
		c.setFlag(node, "--cluster-name", name)
		c.setFlag(node, "--nats-embedded-store-dir", name)
		for _, flag := range []string{"--cluster-listen", "--listeners-tcp-address", "--listeners-admin-address"} {
			c.setFlag(node, flag, testnet.FreeAddresses(t, 1)[0])
		}
	}
	// Nodes also dial the addresses that they learn from each other, so each node advertises an address where nothing
	// listens.
	unusedAddress := testnet.FreeAddresses(t, 1)[0]
	for from := range c.args {
		routes := []string{unusedAddress}
		for to := range sizes[slices.IndexFunc(sizes, func(size int) bool { return from < size })] {
			if to != from {
				proxy := faultproxy.Start(t, c.flag(to, "--cluster-listen"))
				routes = append(routes, proxy.Addr())
				c.proxies[from], c.proxies[to] = append(c.proxies[from], proxy), append(c.proxies[to], proxy)
			}
		}
		c.setFlag(from, "--cluster-routes", strings.Join(routes, ","))
		c.args[from] = append(c.args[from], "--cluster-advertise", unusedAddress)
	}
	return c
}

// readGuide returns the text of a guide.
func readGuide(t *testing.T, name string) string {
	t.Helper()
	guide, err := os.ReadFile(filepath.Join("..", "..", "docs", "guides", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(guide)
}

// commandsFromGuide returns the arguments of the guide's three serve commands, with free ports.
func commandsFromGuide(t *testing.T) (commands [][]string) {
	t.Helper()
	_, section, _ := strings.Cut(readGuide(t, "high-availability.md"), "## Try a cluster on one machine")
	_, block, _ := strings.Cut(section, "```sh\n")
	block, _, _ = strings.Cut(block, "```")
	freeAddresses := map[string]string{}
	block = regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAllStringFunc(block, func(address string) string {
		if freeAddresses[address] == "" {
			freeAddresses[address] = testnet.FreeAddresses(t, 1)[0]
		}
		return freeAddresses[address]
	})
	for line := range strings.Lines(strings.ReplaceAll(block, "\\\n", "")) {
		if args, ok := strings.CutPrefix(line, "natstomp serve "); ok {
			commands = append(commands, strings.Fields(strings.TrimSuffix(args, "&\n")))
		}
	}
	if len(commands) != 3 {
		t.Fatalf("the guide has %d serve commands, want 3", len(commands))
	}
	return commands
}

// flag returns the value of a flag in the command of a node.
func (c *cluster) flag(node int, name string) string {
	return c.args[node][slices.Index(c.args[node], name)+1]
}

func (c *cluster) setFlag(node int, name, value string) {
	c.args[node][slices.Index(c.args[node], name)+1] = value
}

// addresses returns the address of the named listener on each node, including those that join later.
func (c *cluster) addresses(listener string) (list []string) {
	for node := range c.args {
		list = append(list, c.flag(node, "--listeners-"+listener+"-address"))
	}
	return list
}

// changeLinks applies change to the links between a node and all others.
func (c *cluster) changeLinks(node int, change func(*faultproxy.Proxy)) {
	for _, proxy := range c.proxies[node] {
		change(proxy)
	}
}

// changeLink applies change to the link between two nodes.
func (c *cluster) changeLink(a, b int, change func(*faultproxy.Proxy)) {
	for _, proxy := range c.proxies[a] {
		if slices.Contains(c.proxies[b], proxy) {
			change(proxy)
		}
	}
}

// changeLinksOfGroup applies change to the links between the given nodes and all others.
func (c *cluster) changeLinksOfGroup(group []int, change func(*faultproxy.Proxy)) {
	for other := range c.nodes {
		for _, node := range group {
			if !slices.Contains(group, other) {
				c.changeLink(node, other, change)
			}
		}
	}
}

// restart starts the stopped nodes again and waits until they are ready.
func (c *cluster) restart(t *testing.T, nodes ...int) {
	t.Helper()
	for _, node := range nodes {
		if err := c.nodes[node].Restart(); err != nil {
			t.Fatal(err)
		}
	}
	for _, node := range nodes {
		testserver.WaitUntilReady(t, c.nodes[node])
	}
}

func (c *cluster) nodeName(node int) string {
	if slices.Contains(c.args[node], "--cluster-name") {
		return c.flag(node, "--cluster-name")
	}
	return fmt.Sprint("node-", node+1)
}

// runAdminCommand runs a natstomp command against a node. An error includes the output. The command does not run in
// the node's directory, where it would keep a power cut from unmounting the disk.
func runAdminCommand(node *testserver.Server, args ...string) (string, error) {
	out, err := testserver.RunCommand(os.TempDir(), slices.Concat(args, []string{"--admin-url", "http://" + node.AdminAddr})...)
	if err != nil {
		err = fmt.Errorf("%w: %s", err, out)
	}
	return out, err
}

func (c *cluster) dataDir(node int) string {
	return filepath.Join(c.nodes[node].StoreDir(), c.flag(node, "--nats-embedded-store-dir"))
}

// eraseDisk deletes the data directory of a stopped node.
func (c *cluster) eraseDisk(t *testing.T, node int) {
	t.Helper()
	dir := c.dataDir(node)
	if _, err := os.Stat(filepath.Join(dir, "jetstream")); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(dir); err != nil {
		t.Fatal(err)
	}
}

// checkReadiness returns an error unless the response of a node's /readyz contains want.
func checkReadiness(node *testserver.Server, want string) error {
	got, err := node.Readiness()
	if err == nil && !strings.Contains(got, want) {
		err = fmt.Errorf("/readyz returns %q, want %q", got, want)
	}
	return err
}

// expectNoMajority checks that a node closes an existing connection, refuses a new one, and is not ready.
func expectNoMajority(t *testing.T, node *testserver.Server, existing *rig.Client) {
	t.Helper()
	const want = "this node cannot reach a majority of the cluster, try another node"
	if f := existing.ReadAny(); f.Command != "ERROR" || f.Get("message") != want {
		t.Errorf("a connected client got %s, want the ERROR %q", f, want)
	}
	poll.True(t, "the node accepts TCP connections", func() bool {
		conn, err := net.Dial("tcp", node.TCPAddr)
		if err == nil {
			_ = conn.Close()
		}
		return errors.Is(err, syscall.ECONNREFUSED)
	})
	if err := checkReadiness(node, "waiting for a majority of the cluster"); err != nil {
		t.Error(err)
	}
}
