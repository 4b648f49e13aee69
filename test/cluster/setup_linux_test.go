package cluster_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func waitForReadiness(t *testing.T, node *testserver.Server, want string) {
	t.Helper()
	poll.Until(t, func() error { return checkReadiness(node, want) })
}

// TestStartOrder starts the nodes of a new cluster one by one, with mutual TLS. Each node must say what
// it waits for. Nodes with another token or another certificate authority must not be able to join.
func TestStartOrder(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes, issuer := testnet.FreeAddresses(t, 3), rig.NewIssuer()
	argsFor := func(signer *rig.Issuer) []string {
		cert, key := signer.ServerCertFiles(t)
		return []string{
			"--cluster-tls-ca-file", rig.WriteFile(t, "ca.pem", string(issuer.PEM())+string(signer.PEM())),
			"--cluster-tls-cert-file", cert, "--cluster-tls-key-file", key,
		}
	}
	const noMajority = "waiting for a majority of the cluster"
	third := testserver.StartClusterNodeInDir(t, t.TempDir(), "c", routes[2], routes, argsFor(issuer)...)
	waitForReadiness(t, third, noMajority)
	third.WaitForLog(t, noMajority)

	joinArgs := []string{"--cluster-listen", routes[0], "--cluster-routes", strings.Join(routes, ",")}
	for wantInLog, start := range map[string]func() *testserver.Server{
		"authentication error": func() *testserver.Server {
			return testserver.StartWithoutWaiting(t, slices.Concat(joinArgs, argsFor(issuer))...)
		},
		"certificate": func() *testserver.Server {
			return testserver.StartClusterNode(t, "stranger", routes[0], routes, argsFor(rig.NewIssuer())...)
		},
	} {
		stranger := start()
		third.WaitForLog(t, wantInLog)
		if err := checkReadiness(third, noMajority); err != nil {
			t.Error(err)
		}
		stranger.Kill()
	}

	first := testserver.StartClusterNode(t, "a", routes[0], routes, argsFor(issuer)...)
	waitForReadiness(t, third, "2 of 3 nodes are running, and a new cluster needs all of them")
	second := testserver.StartClusterNode(t, "b", routes[1], routes, argsFor(issuer)...)
	testserver.WaitUntilReady(t, first, second, third)
	rig.Connect(t, third.TCPAddr).SendFrameWithReceipt(rig.Send("/queue/a", "hello"))
	c := rig.Connect(t, first.TCPAddr)
	c.SendFrame(rig.Subscribe("s", "/queue/a"))
	if f := c.ReadAny(); string(f.Body) != "hello" {
		t.Errorf("got %s, want the message", f)
	}
}

// TestCrashTwoOfFiveNodes checks that a cluster of five nodes with five replicas survives the loss of two.
func TestCrashTwoOfFiveNodes(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes := testnet.FreeAddresses(t, 5)
	var nodes []*testserver.Server
	for i, address := range routes {
		nodes = append(nodes, testserver.StartClusterNode(t, "n"+strconv.Itoa(i), address, routes, "--nats-replicas", "5"))
	}
	testserver.WaitUntilReady(t, nodes...)
	rig.Connect(t, nodes[0].TCPAddr).SendFrameWithReceipt(rig.Send("/queue/a", "before"))
	nodes[0].Kill()
	nodes[1].Kill()
	c := rig.Connect(t, nodes[2].TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/a", "after"))
	c.SendFrame(rig.Subscribe("s", "/queue/a"))
	for _, want := range []string{"before", "after"} {
		if f := c.ReadAny(); string(f.Body) != want {
			t.Errorf("got %s, want the message %q", f, want)
		}
	}
	nodes[3].Kill()
	nodes[4].Kill()
	expectNoMajority(t, nodes[2], c)
}

// TestChangedSettings checks that a restart applies a changed configuration to the existing streams.
func TestChangedSettings(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	configFile := rig.WriteFile(t, "natstomp.yaml", "")
	nodes := testserver.StartCluster(t, "--config", configFile)
	c := rig.Connect(t, nodes[0].TCPAddr)
	c.SendFrameWithReceipt(rig.Send("/queue/a", "x"))
	// The nodes have created STORE at startup.
	rig.ReplaceFile(t, configFile, "queues: {max_bytes: 3GiB}\nstore: {max_bytes: 4GiB}\n")
	if err := nodes[0].Stop(); err != nil {
		t.Fatal(err)
	}
	if err := nodes[0].Restart(); err != nil {
		t.Fatal(err)
	}
	_, js := natstest.Connect(t, nodes[1].NATSURL)
	for name, want := range map[string]int64{rig.QueueStream("a"): 3 << 30, "STORE": 4 << 30} {
		poll.Equal(t, "the size limit and the replicas of "+name, func() (_, _ any) {
			ctx, cancel := context.WithTimeout(t.Context(), natsTimeout)
			defer cancel()
			s, err := js.Stream(ctx, name)
			if err != nil {
				return err, nil
			}
			return []int64{s.CachedInfo().Config.MaxBytes, int64(s.CachedInfo().Config.Replicas)}, []int64{want, 3}
		})
	}
}

// TestFaultsFullDisk fills the disk of one node. The other nodes must reject messages until there is space again.
func TestFaultsFullDisk(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes, smallDisk := testnet.FreeAddresses(t, 3), rig.MountSmallDisk(t, "64m")
	nodes := []*testserver.Server{
		testserver.StartClusterNodeInDir(t, smallDisk, "small", routes[0], routes),
		testserver.StartClusterNode(t, "b", routes[1], routes), testserver.StartClusterNode(t, "c", routes[2], routes),
	}
	testserver.WaitUntilReady(t, nodes...)
	ballast := filepath.Join(smallDisk, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 50<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	nodes[1].WaitForLog(t, "the disk of the node small is full")
	c := rig.Connect(t, nodes[1].TCPAddr)
	c.SendFrame(rig.Send("/queue/a", "x", "receipt", "r"))
	if f := c.ReadAny(); f.Command != "ERROR" {
		t.Errorf("got %s, want an ERROR", f)
	}
	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	nodes[1].WaitForLog(t, "messages can be stored again")
	rig.Connect(t, nodes[1].TCPAddr).SendFrameWithReceipt(rig.Send("/queue/a", "x"))
}
