package programs_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestMCollective checks that MCollective works with its ActiveMQ connector. "mco ping" reaches all nodes through a
// topic. A request to one node goes through a queue that all nodes share, each with a selector for its own name.
func TestMCollective(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	nodes := []string{"db1", "web1", "web2"}
	for _, node := range nodes {
		config := writeMCollectiveConfig(t, "/usr/share/mcollective/server.cfg", srv.TCPAddr, node)
		startProcess(t, "mcollective", exec.Command("/usr/sbin/mcollectived", "--no-daemonize", "--config", config))
	}
	waitForMetric := func(series string, want int) {
		t.Helper()
		poll.Equal(t, series, func() (any, any) { return rig.Metric(t, srv.AdminAddr, series), fmt.Sprint(want) })
	}
	// Each node subscribes to the shared queue, and then to one topic for each of its two built-in agents.
	waitForMetric(`natstomp_subscriptions{pattern="queues"}`, len(nodes))
	waitForMetric(`natstomp_subscriptions{pattern="events"}`, 2*len(nodes))
	config := writeMCollectiveConfig(t, "/usr/share/mcollective-client/client.cfg", srv.TCPAddr, "admin")

	// mco does not know how many nodes there are, so it always waits for the whole timeout.
	output := runMCO(t, "ping", "--config", config, "--timeout", "3")
	var responders []string
	for _, match := range regexp.MustCompile(`(?m)^(\S+) +time=`).FindAllSubmatch(output, -1) {
		responders = append(responders, string(match[1]))
	}
	if slices.Sort(responders); !slices.Equal(responders, nodes) {
		t.Fatalf("mco ping: got replies from %v, want %v:\n%s", responders, nodes, output)
	}

	// A message for a node that is not running must reach no other node, and must not hold up the request.
	rig.Connect(t, srv.TCPAddr).PublishWithReceipt("/queue/mcollective.nodes", "", "mc_identity", "offline")
	output = runMCO(t, "rpc", "rpcutil", "ping", "--config", config, "--with-identity", "web1", "--json")
	var replies []struct{ Sender, StatusMsg string }
	if err := json.Unmarshal(output, &replies); err != nil || len(replies) != 1 || replies[0].Sender != "web1" || replies[0].StatusMsg != "OK" {
		t.Fatalf("mco rpc: want one successful reply from web1, got (%v):\n%s", err, output)
	}

	// The nodes ignore requests for other nodes, so only the counters show that the request was not broadcast. The
	// topics delivered only the ping. The queues delivered the replies to the ping, the request and its reply.
	waitForMetric(`natstomp_deliveries_total{pattern="events"}`, len(nodes))
	waitForMetric(`natstomp_deliveries_total{pattern="queues"}`, len(nodes)+2)
}

// writeMCollectiveConfig copies one of Debian's configuration files into a temporary directory and returns the path of
// the copy. It changes only the broker's address, the name of the node and the location of the log.
func writeMCollectiveConfig(t *testing.T, source, address, identity string) string {
	t.Helper()
	text, err := os.ReadFile(source)
	if err != nil {
		tier.SkipMissing(t, "mcollective mcollective-client")
	}
	host, port := splitHostPort(t, address)
	dir := t.TempDir()
	configPath, logPath := filepath.Join(dir, "mcollective.cfg"), filepath.Join(dir, "mcollective.log")
	// If a setting occurs twice, MCollective uses the last value.
	text = fmt.Appendf(text, "\nplugin.activemq.pool.1.host = %s\nplugin.activemq.pool.1.port = %s\nidentity = %s\nlogfile = %s\n",
		host, port, identity, logPath)
	if err := os.WriteFile(configPath, text, 0o600); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if log, err := os.ReadFile(logPath); err == nil && t.Failed() {
			t.Logf("log of %s:\n%s", identity, log)
		}
	})
	return configPath
}

// runMCO runs mco and returns its standard output. It fails the test if mco fails.
func runMCO(t *testing.T, args ...string) []byte {
	t.Helper()
	// mco reconnects forever if the broker closes its connection.
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, "mco", args...)
	cmd.Stderr = &stderr
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, output, &stderr)
	}
	return output
}
