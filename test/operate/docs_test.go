package operate_test

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/natstomp/natstomp/test/testserver"
)

// TestOperationsPageCommands checks that the shell commands in docs/operations.md succeed when they run in order.
func TestOperationsPageCommands(t *testing.T) {
	firstNode, _ := sharedNodes(t)
	page, err := os.ReadFile("../../docs/operations.md")
	if err != nil {
		t.Fatal(err)
	}
	page, _, _ = bytes.Cut(page, []byte(backupHeading)) // The backup commands need their own server; see TestBackupAndRestore.
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllSubmatch(page, -1)
	if len(blocks) < 3 {
		t.Fatalf("only %d blocks of commands were found", len(blocks))
	}
	for _, m := range blocks {
		cmd := exec.CommandContext(t.Context(), "sh", "-euc", string(m[1]))
		cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"),
			"NATSTOMP_URL=tcp://"+firstNode.TCPAddr, "NATSTOMP_LISTENERS_ADMIN_ADDRESS="+firstNode.AdminAddr)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", m[1], err, out)
		}
	}
}
