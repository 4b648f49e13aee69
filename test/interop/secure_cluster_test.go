package interop_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// failoverDelay covers an election with several tied votes, and the redelivery of the killed node's messages.
const failoverDelay = 30 * time.Second

// TestSecureClusterGuide follows the guide to a secured cluster, with free ports. It kills the first node while the
// guide's clients use it. Both clients must continue on another node, and the worker must get every confirmed order.
func TestSecureClusterGuide(t *testing.T) {
	t.Parallel()
	tier.RequireProgram(t, "openssl")
	page, err := os.ReadFile(filepath.Join(repositoryRoot, "docs/guides/secure-cluster.md"))
	if err != nil {
		t.Fatal(err)
	}
	steps, err := parseTutorial(string(page))
	if err != nil {
		t.Fatal(err)
	}
	r := newTutorialRunner(t)
	// Only the guide's files may configure the nodes. The killed node leaves its token file in the home directory.
	r.env = slices.DeleteFunc(r.env, func(v string) bool { return strings.HasPrefix(v, "NATSTOMP_") })
	r.env = append(r.env, "HOME="+t.TempDir())

	var nodes *terminal
	hasFailedOver := false
	for _, step := range steps {
		switch text := r.ports.Replace(step.text); {
		case strings.Contains(text, "natstomp serve"):
			nodes = r.start("nodes", r.dir, "bash", "-ec", text+"wait")
		case strings.Contains(text, "systemctl"):
			checkServiceFiles(r, text)
		case strings.Contains(text, "cluster status"):
			poll.Until(t, func() error { return r.tryCommands(text) })
		case strings.Contains(text, "kill -9"):
			checkClientVerifiesNode(r)
			checkFailover(r, step)
			hasFailedOver = true
		default:
			r.run(step)
		}
	}
	if !hasFailedOver {
		t.Fatal("the guide kills no node")
	}
	nodes.waitForExit(t, poll.Timeout)
}

// tryCommands runs commands in the page's directory. An error includes their output.
func (r *tutorialRunner) tryCommands(commands string) error {
	cmd := exec.CommandContext(r.t.Context(), "bash", "-ec", commands)
	cmd.Dir, cmd.Env = r.dir, r.env
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", commands, err, out)
	}
	return nil
}

// checkServiceFiles runs the commands that install a node's files, with another directory in place of /etc/natstomp.
// The result must be valid in any working directory. The commands for systemd and the service's user need root.
func checkServiceFiles(r *tutorialRunner, commands string) {
	etc := r.t.TempDir()
	commands = strings.Join(regexp.MustCompile(`(?m)^.*/etc/natstomp.*\n`).FindAllString(commands, -1), "")
	commands = strings.NewReplacer("sudo ", "", "-g natstomp", "", "/etc/natstomp", etc).Replace(commands)
	check := "cd /; natstomp check-config " + etc + "/natstomp.yaml"
	if err := r.tryCommands("cd node-1\n" + commands + check); err != nil {
		r.t.Fatal(err)
	}
}

// checkClientVerifiesNode checks that the guide's client refuses a node whose certificate has another name, or is from
// another authority.
func checkClientVerifiesNode(r *tutorialRunner) {
	source, err := os.ReadFile(filepath.Join(r.dir, "client.py"))
	if err != nil {
		r.t.Fatal(err)
	}
	for _, change := range [][2]string{
		{`["127.0.0.11"`, `["127.11"`}, // Another spelling of the same address.
		{`"ca.pem"`, `"node-2/node.pem"`},
	} {
		changed := strings.Replace(string(source), change[0], change[1], 1)
		client := r.start("", r.dir, "python3", "-c", changed, "worker")
		waitForPattern(r.t, client, `(?m)^(cannot connect|connected) to`)
		if output := client.output.String(); !regexp.MustCompile(`cannot connect to \S+11\n`).MatchString(output) {
			r.t.Fatalf("with %s, the client printed:\n%s", change[1], output)
		}
		client.signal(syscall.SIGKILL)
		client.waitForExit(r.t, poll.Timeout)
	}
}

// checkFailover runs the step that kills the first node, checks the clients, and stops them.
func checkFailover(r *tutorialRunner, kill tutorialStep) {
	t, shop, worker := r.t, r.selectTerminal("shop"), r.selectTerminal("worker")
	waitForPattern(t, shop, `^connected to 127.0.0.11\nconfirmed order`)
	waitForPattern(t, worker, `^connected to 127.0.0.11\nprocessed order`)
	r.run(kill)
	waitForPattern(t, shop, `(?s)connected to 127.0.0.1[23]\n(.*confirmed order){5}`)
	waitForPattern(t, worker, `(?s)connected to 127.0.0.1[23]\n.*processed order`)
	shop.signal(syscall.SIGKILL)
	shop.waitForExit(t, poll.Timeout)
	for n := range strings.Count(shop.output.String(), "confirmed order") {
		waitForPattern(t, worker, fmt.Sprintf(`processed order %d\n`, n+1))
	}
	// The worker must also acknowledge the orders.
	poll.Until(t, func() error {
		return r.tryCommands(`natstomp queues ls --config node-2/natstomp.yaml --tls-ca ca.pem | grep -E '^orders +0 '`)
	})
	worker.signal(syscall.SIGKILL)
}

func waitForPattern(t *testing.T, term *terminal, pattern string) {
	t.Helper()
	if !term.waitForOutput(failoverDelay+poll.Timeout, regexp.MustCompile(pattern)) {
		t.Fatalf("%s\nprinted no match for %s:\n%s", term, pattern, &term.output)
	}
}
