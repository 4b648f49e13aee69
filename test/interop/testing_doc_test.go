package interop_test

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestTestingGuide runs the example tests in the guide to serve --temporary.
func TestTestingGuide(t *testing.T) {
	t.Parallel()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		language, fileName, wantOutput string
		command                        []string
	}{
		{"python", "test_orders.py", "1 passed", []string{pythonPath, "-B", "-m", "pytest", "-p", "no:cacheprovider"}},
		// The command runs in this module, so the file can import the module's version of go-stomp.
		{"go", "orders_test.go", "--- PASS", []string{"go", "test", "-count=1", "-vet=off", "-v", "-timeout=1m"}},
	} {
		t.Run(c.language, func(t *testing.T) {
			t.Parallel()
			if c.language == "python" {
				requireStompPy(t)
				tier.RequireProgram(t, "pytest-3")
			}
			source := extractCodeBlock(t, "../../docs/guides/testing.md", c.language, `"natstomp"`, strconv.Quote(binary))
			args := append(c.command[1:], rig.WriteFile(t, c.fileName, string(source)))
			out, err := exec.CommandContext(t.Context(), c.command[0], args...).CombinedOutput()
			if err != nil || !strings.Contains(string(out), c.wantOutput) {
				t.Errorf("got error %v, want %q in the output:\n%s", err, c.wantOutput, out)
			}
		})
	}
}
