package migration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// guide runs the shell blocks of the migration guides in the directory of an old broker. It only changes the addresses.
type guide struct {
	*oldBroker
	t       *testing.T
	blocks  []string
	address string // natstomp's STOMP listener
	environ []string
	report  string // the output of migrate config
}

// followGuide translates the configuration of b and starts natstomp, as the guide for that broker says.
func followGuide(t *testing.T, b *oldBroker) *guide {
	binary, err := testserver.Binary()
	must(t, err)
	g := &guide{oldBroker: b, t: t, address: judges.FreeAddress()}
	environ, commandDir := b.Environ()
	g.environ = append(environ, "PATH="+filepath.Dir(binary)+":"+commandDir+":"+os.Getenv("PATH"),
		"NATSTOMP_LISTENERS_TCP_ADDRESS="+g.address, "NATSTOMP_LISTENERS_WS_ADDRESS=off", "NATSTOMP_NATS_EMBEDDED_LISTEN=off",
		"NATSTOMP_LISTENERS_ADMIN_ADDRESS="+judges.FreeAddress(), "NATSTOMP_NATS_EMBEDDED_STORE_DIR="+t.TempDir())
	addresses := strings.NewReplacer("old.example", b.Address(), "new.example", g.address, ` "$@"`, b.managementFlag+` "$@"`)
	for _, page := range []string{b.name, "move-messages"} {
		text, err := os.ReadFile("../../../docs/migrate/" + page + ".md")
		must(t, err)
		for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
			g.blocks = append(g.blocks, addresses.Replace(block[1]))
		}
	}
	must(t, os.WriteFile(filepath.Join(b.dir, "password.txt"), []byte(passwordOf("admin")), 0o600))
	g.report = g.run("migrate config")
	g.start("natstomp serve").waitForOutput("\nready\n")
	return g
}

// block returns the first block that contains text.
func (g *guide) block(text string) string {
	for _, block := range g.blocks {
		if strings.Contains(block, text) {
			return block
		}
	}
	g.t.Fatalf("the guides have no command with %q", text)
	return ""
}

// shell is a running block.
type shell struct {
	*exec.Cmd
	t      *testing.T
	output rig.Log
}

// start starts the first block that contains text. It is killed at the end of the test.
func (g *guide) start(text string) *shell {
	// With the trap, the shell waits for its command after Ctrl-C, and exits with the command's code.
	s := &shell{Cmd: exec.Command("sh", "-ec", "trap : INT\n"+g.block("move() {")+g.block(text)), t: g.t}
	s.Dir, s.Env, s.Stdout, s.Stderr = g.dir, g.environ, &s.output, &s.output
	s.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	must(g.t, s.Start())
	g.t.Cleanup(func() {
		if s.ProcessState == nil {
			_, _ = syscall.Kill(-s.Process.Pid, syscall.SIGKILL), s.Wait()
		}
	})
	return s
}

// run runs the first block that contains text, and returns its output.
func (g *guide) run(text string) string { return g.start(text).wait() }

func (s *shell) wait() string {
	s.t.Helper()
	if err := s.Wait(); err != nil {
		s.t.Fatalf("%s: %v\n%s", s.Args[2], err, s.output.String())
	}
	return s.output.String()
}

// interrupt presses Ctrl-C, and returns the output.
func (s *shell) interrupt() string {
	s.t.Helper()
	must(s.t, syscall.Kill(-s.Process.Pid, syscall.SIGINT))
	return s.wait()
}

func (s *shell) waitForOutput(text string) {
	s.t.Helper()
	poll.Until(s.t, func() error {
		if output := s.output.String(); !strings.Contains(output, text) {
			return fmt.Errorf("%q is not in the output:\n%s", text, output)
		}
		return nil
	})
}
