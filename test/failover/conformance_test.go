package failover_test

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

// maxConcurrentScripts limits the scripts that run at once on each cluster. maxConcurrentClusters limits the clusters,
// which spend most of their time waiting for their first election.
const (
	maxConcurrentScripts  = 4
	maxConcurrentClusters = 6
)

// oneNodeScripts must open all their connections to one node of the cluster.
var oneNodeScripts = []string{}

// excludedScripts cannot run on a cluster.
var excludedScripts = []string{}

// TestConformance runs the conformance scripts on clusters, one for each configuration that the scripts need. The
// connections of a script go to different nodes.
func TestConformance(t *testing.T) {
	tier.Long(t)
	scripts, err := conformance.Load(os.DirFS(filepath.Join("..", "conformance", "testdata")))
	if err != nil {
		t.Fatal(err)
	}
	var groups [][]*conformance.Script
	for _, s := range scripts {
		i := slices.IndexFunc(groups, func(group []*conformance.Script) bool { return canShareServer(group[0], s) })
		switch {
		case slices.Contains(excludedScripts, s.Name):
		case !strings.Contains(os.Getenv("ONLY")+" ", s.Name+" ") && os.Getenv("ONLY") != "":
		case i < 0:
			groups = append(groups, []*conformance.Script{s})
		default:
			groups[i] = append(groups[i], s)
		}
	}
	slices.SortStableFunc(groups, func(a, b []*conformance.Script) int { return len(b) - len(a) })
	t.Logf("%d scripts on %d clusters", len(scripts)-len(excludedScripts), len(groups))
	forEachConcurrently(groups, maxConcurrentClusters, func(group []*conformance.Script) {
		t.Run("like "+group[0].Name, func(t *testing.T) {
			nodes := startClusterFor(t, group[0])
			forEachConcurrently(group, maxConcurrentScripts, func(s *conformance.Script) {
				t.Run(s.Name, func(t *testing.T) { runScript(t, s, nodes) })
			})
		})
	})
}

func canShareServer(a, b *conformance.Script) bool {
	return !a.NeedsOwnServer && !b.NeedsOwnServer && slices.Equal(a.Flags, b.Flags) && a.ConfigFileText == b.ConfigFileText
}

func forEachConcurrently[T any](items []T, limit int, f func(T)) {
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, limit)
	for _, item := range items {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			f(item)
		})
	}
	wg.Wait()
}

func startClusterFor(t *testing.T, s *conformance.Script) (nodes []*testserver.Server) {
	t.Helper()
	routes := testserver.FreeAddresses(t, 3)
	for i, address := range routes {
		dir := natstest.StoreDir(t)
		if err := s.WriteConfig(dir); err != nil {
			t.Fatal(err)
		}
		args := append([]string{"--limits-queues", "10000"}, s.Flags...)
		nodes = append(nodes, testserver.StartClusterNodeInDir(t, dir, "node-"+strconv.Itoa(i+1), address, routes, args...))
	}
	testserver.WaitUntilReady(t, nodes...)
	return nodes
}

func runScript(t *testing.T, s *conformance.Script, nodes []*testserver.Server) {
	env := conformance.Env{Server: nodes[0], OtherNodes: nodes[1:]}
	if s.NeedsOwnServer || slices.Contains(oneNodeScripts, s.Name) || os.Getenv("ONE") != "" {
		env.OtherNodes = nil
	}
	if err := conformance.Run(env, s, slices.Max(s.Versions)); err != nil {
		t.Error(err)
	}
}
