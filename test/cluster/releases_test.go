package cluster_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/release"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestReleases starts this build on the data directories of a stopped cluster of each release. The test with this name
// in bridge/backup checks the other data.
func TestReleases(t *testing.T) {
	t.Parallel()
	const currentFormat = "2\n"
	for _, commit := range release.Commits(t, release.Cluster) {
		t.Run(commit, func(t *testing.T) {
			d := release.Load(t, commit, release.Cluster)
			nodes := d.StartCluster(t)
			for _, node := range nodes {
				poll.Equal(t, "the format of "+node.StoreDir(), func() (got, want any) {
					format, _ := os.ReadFile(filepath.Join(node.StoreDir(), "natstomp-format")) // Old data has no such file.
					return string(format), currentFormat
				})
			}
			testserver.WaitUntilReady(t, nodes...)
			d.EndAckWait(t, nodes[0].NATSURL)
			d.Check(t, nodes[0].TCPAddr, nodes[0].AdminAddr)
		})
	}
}
