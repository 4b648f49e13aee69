package external_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestFaultsDiskError lets another file take all the space of a node's disk. The node must exit with an error,
// and catch up after a restart.
func TestFaultsDiskError(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	routes, disk := testnet.FreeAddresses(t, 3), rig.MountSmallDisk(t, "96m")
	small := testserver.StartClusterNodeInDir(t, disk, "small", routes[0], routes)
	other := testserver.StartClusterNode(t, "b", routes[1], routes)
	testserver.WaitUntilReady(t, small, other, testserver.StartClusterNode(t, "c", routes[2], routes))
	fillOrders(t, other, ordersCount)
	waitForCommand(t, other, "cluster status", true)

	ballast := filepath.Join(disk, "ballast")
	if err := os.WriteFile(ballast, make([]byte, 96<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: %v", err)
	}
	nc, _ := connectNative(t, other.NATSURL) // The disk alarm does not stop native clients.
	poll.True(t, "the node has not exited", func() bool {
		_, _ = nc.Request("_natstomp.health", make([]byte, 900), nats.DefaultTimeout) // The failing node may be the leader.
		return syscall.Kill(small.PID(), 0) != nil
	})
	if err := small.Stop(); err == nil || !strings.Contains(err.Error(), "exit status 1") || !strings.Contains(small.LogTail(3), "has disabled JetStream") {
		t.Fatalf("got %v and the log %s", err, small.LogTail(10))
	}

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	restartNodes(t, small)
	expectAllOrders(t, small, "small")
}
