package cluster_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestRollingUpgrade starts a cluster with the executable in TEST_BINARY, and replaces it node by node with the one in
// TEST_UPGRADE_BINARY. It has the load and the checks of TestFaults. Run it with make rolling-upgrade.
func TestRollingUpgrade(t *testing.T) {
	previous := os.Getenv("TEST_BINARY")
	next := os.Getenv(testserver.UpgradeBinaryEnvVar)
	if previous == "" || next == "" {
		t.Skip("needs two executables; run make rolling-upgrade")
	}
	tier.Long(t)
	if isSameFile(t, previous, next) {
		t.Fatalf("%s and %s are the same executable", previous, next)
	}
	s := &scenario{t: t, deployment: embeddedCluster}
	s.start()
	s.expectExecutable(previous)
	s.runFault(fault{name: "upgrade", run: (*scenario).upgrade})
	waitForClusterID(t, s.dataDir(0), s.dataDir(1), s.dataDir(2))
	// The nodes may have changed the format of their data since the last of them was upgraded.
	s.runFault(fault{name: "rolling-restart", run: (*scenario).rollingRestart})
	s.finish()
	s.expectExecutable(next)
}

// upgrade restarts one node after another. It moves the leaders after each, so that both versions lead and follow.
func (s *scenario) upgrade(first int) {
	for i := range s.nodes {
		node := s.after(first, i)
		s.waitUntilHealthy()
		s.logf("upgrading %s", s.nodeName(node))
		s.stop(node)
		s.movedLeaders(node)
		s.waitForReceipts()
	}
}

// expectExecutable ends the test unless the process of every node runs the executable at path.
func (s *scenario) expectExecutable(path string) {
	s.t.Helper()
	for node, server := range s.nodes {
		if !isSameFile(s.t, fmt.Sprintf("/proc/%d/exe", server.PID()), path) {
			s.t.Fatalf("%s does not run %s", s.nodeName(node), path)
		}
	}
	s.logf("all nodes run %s", path)
}

func isSameFile(t *testing.T, a, b string) bool {
	t.Helper()
	infoA, err := os.Stat(a)
	must(t, err)
	infoB, err := os.Stat(b)
	must(t, err)
	return os.SameFile(infoA, infoB)
}
