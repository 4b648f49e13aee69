package natsfields

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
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
		"minCampaignTimeoutDefault = 100 * time.Millisecond", "maxCampaignTimeoutDefault = 8 * minCampaignTimeoutDefault",
	} {
		if !strings.Contains(source, " "+want+" ") {
			t.Errorf("nats-server's raft.go no longer contains %q", want)
		}
	}
}
