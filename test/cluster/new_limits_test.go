package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestRollingRestartWithNewLimits restarts the nodes one by one with limits that delete messages. The first node must
// exit until the change is confirmed, and the others must then start without a confirmation.
func TestRollingRestartWithNewLimits(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "natstomp.yaml")
	configure := func(text string) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	restart := func(node *testserver.Server) {
		node.Kill()
		if err := node.Restart(); err != nil {
			t.Fatal(err)
		}
		testserver.WaitUntilReady(t, node)
	}
	expectQueue := func(node *testserver.Server, name string, patterns ...string) {
		poll.Until(t, func() error {
			text, err := node.Command("queues", "show", name, "--output", "json", "--admin-url", "http://"+node.AdminAddr)
			for _, pattern := range patterns {
				if err != nil || !regexp.MustCompile(pattern).MatchString(text) {
					return fmt.Errorf("want %s in %s (%w)", pattern, text, err)
				}
			}
			return nil
		})
	}
	configure("")
	nodes := testserver.StartCluster(t, "--config", file)
	c := rig.Connect(t, nodes[1].TCPAddr)
	for range 10 {
		c.PublishWithReceipt("/queue/a", "x")
		c.PublishWithReceipt("/queue/b", "x")
	}

	const limits = "queues: {settings: [{queue: a, max_length: 3}, {queue: b, expires: 1h}]}\n"
	configure(limits)
	if err := nodes[0].Stop(); err != nil {
		t.Fatal(err)
	}
	if err := nodes[0].Restart(); err == nil { // The node finds the loss either before or after it opens its listeners.
		poll.True(t, "the node exits", nodes[0].HasExited)
	}
	_, refusal, _ := strings.Cut(nodes[0].Log(), "would delete 17 stored messages")
	code := regexp.MustCompile(`drop-[0-9a-f]+`).FindString(refusal)
	if code == "" {
		t.Fatalf("no refusal in the log:\n%s", nodes[0].LogTail(20))
	}
	expectQueue(nodes[1], "a", `"messages":10\b`)

	configure(limits + "confirm_drop: " + code)
	restart(nodes[0])
	for _, node := range nodes {
		expectQueue(node, "a", `"messages":3\b`, `"dropped":7\b`)
	}
	configure(limits)
	restart(nodes[1])
	expectQueue(nodes[1], "b", `"messages":10\b`)
}
