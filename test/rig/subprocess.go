package rig

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"testing"
)

// subprocessEnvVar is the environment variable that RunInSubprocess sets for the child process.
const subprocessEnvVar = "NATSTOMP_TEST_ALONE"

// RunInSubprocess runs a parallel subtest in a new process, and logs its output. The subtest then shares neither the
// heap, the open-file limit nor the CPU affinity with other tests.
func RunInSubprocess(t *testing.T, name string, test func(t *testing.T)) {
	t.Helper()
	t.Run(name, func(t *testing.T) {
		if os.Getenv(subprocessEnvVar) != "" {
			test(t)
			return
		}
		t.Parallel()
		var runPatternParts []string
		for part := range strings.SplitSeq(t.Name(), "/") {
			runPatternParts = append(runPatternParts, "^"+part+"$")
		}
		cmd := exec.Command(os.Args[0], "-test.run", strings.Join(runPatternParts, "/"), "-test.count=1", "-test.v")
		cmd.Env = append(os.Environ(), subprocessEnvVar+"=1")
		out, err := cmd.CombinedOutput()
		t.Logf("%s", out)
		if err != nil || !bytes.Contains(out, []byte("--- PASS: "+t.Name())) {
			t.Errorf("the subprocess did not pass: %v", err)
		}
	})
}
