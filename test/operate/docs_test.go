package operate_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

func readDocPage(t *testing.T, name string) string {
	t.Helper()
	page, err := os.ReadFile(filepath.Join("../../docs", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

// TestGuideCommands checks that the commands in the operations and sizing guides succeed when they run in order.
func TestGuideCommands(t *testing.T) {
	firstNode, _ := sharedNodes(t)
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	c := rig.Connect(t, firstNode.TCPAddr)
	for _, queue := range []string{"/queue/orders/eu", "/queue/emails"} { // The examples use these queues.
		c.SendFrameWithReceipt(rig.Send(queue, "one coffee"))
	}
	defer firstNode.run("queues", "delete", "emails", "--yes") // The guide deletes the other queue.
	defer firstNode.run("queues", "delete", "parked", "--yes")
	// An sh block contains only commands. A console block contains one command, followed by sample output.
	blockPattern := regexp.MustCompile("```(?:sh\n([^`]*)|console\n\\$ (.*)\n[^`]*)```")
	for page, minBlocks := range map[string]int{"guides/operations.md": 8, "guides/sizing.md": 1} {
		blocks := blockPattern.FindAllStringSubmatch(readDocPage(t, page), -1)
		if len(blocks) < minBlocks {
			t.Fatalf("%s: only %d blocks of commands were found", page, len(blocks))
		}
		for _, m := range blocks {
			commands := strings.ReplaceAll(m[1]+m[2], "--duration 1s", "--duration 200ms") // Shorten the benchmarks.
			cmd := exec.CommandContext(t.Context(), "sh", "-euc", commands)
			cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"),
				"NATSTOMP_URL=tcp://"+firstNode.TCPAddr, "NATSTOMP_LISTENERS_ADMIN_ADDRESS="+firstNode.AdminAddr)
			if out, err := cmd.CombinedOutput(); err != nil {
				t.Errorf("%s: %s: %v\n%s", page, commands, err, out)
			}
		}
	}
}
