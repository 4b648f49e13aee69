package natsfields

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestLinkedNames checks the names that timers.go links to. If it fails after an upgrade of nats-server, review
// broker.ShortenElections.
func TestLinkedNames(t *testing.T) {
	got := [...]time.Duration{minElectionTimeout, maxElectionTimeout}
	if want := [...]time.Duration{4 * time.Second, 9 * time.Second}; got != want {
		t.Errorf("the linked timers are %v, want %v", got, want)
	}
	dir, err := exec.Command("go", "list", "-f", "{{.Dir}}", "github.com/nats-io/nats-server/v2/server").Output()
	if err != nil {
		t.Fatal(err)
	}
	file, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "raft.go"))
	if err != nil {
		t.Fatal(err)
	}
	source := strings.Join(strings.Fields(string(file)), " ")
	for _, want := range []string{
		// These declarations determine the types.
		"minElectionTimeout = minElectionTimeoutDefault", "minElectionTimeoutDefault = 4 * time.Second",
		"maxElectionTimeout = maxElectionTimeoutDefault", "maxElectionTimeoutDefault = 9 * time.Second",
		// The heartbeats and campaign delays must stay well below the election timeout.
		"hbIntervalDefault = 1 * time.Second",
		// The timer of a leader sends no heartbeat after SendHeartbeatIfIdle.
		"if n.notActive() { n.sendHeartbeat() }", "return time.Since(n.active) > hbInterval",
		"minCampaignTimeoutDefault = 100 * time.Millisecond", "maxCampaignTimeoutDefault = 8 * minCampaignTimeoutDefault",
	} {
		if !strings.Contains(source, " "+want+" ") {
			t.Errorf("nats-server's raft.go no longer contains %q", want)
		}
	}
}

func TestOnlyIdleLeaderSendsHeartbeat(t *testing.T) {
	t.Parallel()
	servers, js := startCluster(t)
	if _, err := js.Publish(t.Context(), "S", nil); err != nil { // The new leader has now stored its own entries.
		t.Fatal(err)
	}
	leaderCount := 0
	for _, srv := range servers {
		node := findStreamNode(t, srv)
		activeAt := func() time.Time { return raftActiveAt.readLocked(as[raft](node), raftMu) }
		before := time.Now()
		SendHeartbeatIfIdle(node, before.Add(-time.Hour))
		if !node.Leader() {
			SendHeartbeatIfIdle(node, before)
		}
		if activeAt().After(before) {
			t.Errorf("%s has sent a heartbeat although it is active or a follower", srv.Name())
		}
		if !node.Leader() {
			continue
		}
		leaderCount++
		poll.True(t, "the followers have answered the heartbeat", func() bool {
			SendHeartbeatIfIdle(node, before)
			return activeAt().After(before) && !slices.ContainsFunc(node.PeerNames(), func(id string) bool {
				return id != node.ID() && node.LastHeardFromFollower(id).Before(before)
			})
		})
	}
	if leaderCount != 1 {
		t.Errorf("got %d leaders, want 1", leaderCount)
	}
}
