package testserver

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/natstest"
)

// ClusterToken is the cluster.token of the clusters that this package starts.
const ClusterToken = "the-cluster-token-of-all-test-clusters"

// StartCluster starts three natstomp processes as an embedded cluster, and waits until all are ready. The nodes are
// named node-1 to node-3, and each gets the extra arguments. They are stopped when the test ends, as in [Start].
func StartCluster(tb testing.TB, args ...string) []*Server {
	tb.Helper()
	routes := FreeAddresses(tb, 3)
	var nodes []*Server
	for i, address := range routes {
		nodes = append(nodes, StartClusterNode(tb, "node-"+strconv.Itoa(i+1), address, routes, args...))
	}
	WaitUntilReady(tb, nodes...)
	return nodes
}

// StartClusterNode starts one node of a cluster with an empty store, and does not wait until it is ready. The node's
// Restart method does not wait either. address is the node's cluster.listen, and routes lists the cluster.listen
// addresses of all nodes.
func StartClusterNode(tb testing.TB, name, address string, routes []string, args ...string) *Server {
	tb.Helper()
	return StartClusterNodeInDir(tb, natstest.StoreDir(tb), name, address, routes, args...)
}

// StartClusterNodeInDir is like [StartClusterNode], but uses dir as the working and store directory.
func StartClusterNodeInDir(tb testing.TB, dir, name, address string, routes []string, args ...string) *Server {
	tb.Helper()
	s := &Server{dir: dir, skipReadyWait: true, args: slices.Concat([]string{
		"--cluster-name", name, "--cluster-listen", address, "--cluster-routes", strings.Join(routes, ","),
	}, args)}
	s.env = []string{"NATSTOMP_CLUSTER_TOKEN=" + ClusterToken}
	if err := s.Restart(); err != nil {
		tb.Fatal(err)
	}
	s.stopOnCleanup(tb)
	return s
}

// WaitUntilReady waits until all servers are ready, and fails the test if one is not.
func WaitUntilReady(tb testing.TB, servers ...*Server) {
	tb.Helper()
	for _, s := range servers {
		if err := s.WaitReady(2 * startTimeout); err != nil {
			reason, _ := s.Readiness()
			tb.Fatalf("natstomp at %s: %v: %s", s.AdminAddr, err, reason)
		}
	}
}

// StoreDir returns the server's working and store directory.
func (s *Server) StoreDir() string { return s.dir }
