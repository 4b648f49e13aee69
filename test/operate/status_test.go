package operate_test

import (
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// waitForOutput repeats a command until its output matches all the regular expressions in want. The command must
// succeed, or exit with the code for an unhealthy broker.
func (n *node) waitForOutput(command string, want ...string) {
	n.t.Helper()
	poll.Until(n.t, func() error {
		out, err := n.tryRun(strings.Fields(command)...)
		for _, w := range want {
			if !regexp.MustCompile(w).MatchString(out) {
				time.Sleep(100 * time.Millisecond) // Each attempt starts a process, so poll less often than usual.
				return fmt.Errorf("natstomp %s: got %q\n%s\nwant %s", command, fmt.Sprint(err), out, w)
			}
		}
		if isUnhealthyExit(err) {
			return nil
		}
		return err
	})
}

// isUnhealthyExit reports whether a command has exited with code 3, as status does if something is wrong.
func isUnhealthyExit(err error) bool {
	exitErr, ok := errors.AsType[*exec.ExitError](err)
	return ok && exitErr.ExitCode() == 3
}

// expectUnhealthy checks that the status command exits with code 3, and that its output matches a regular expression.
func (n *node) expectUnhealthy(want string) {
	n.t.Helper()
	if out, err := n.tryRun("status"); !isUnhealthyExit(err) || !regexp.MustCompile(want).MatchString(out) {
		n.t.Errorf("natstomp status: got %v\n%s\nwant exit code 3 and %s", err, out, want)
	}
}

// TestStatus checks that the status command reports three problems: a full queue, a denied SEND on another node,
// and the loss of the NATS connection.
func TestStatus(t *testing.T) {
	t.Parallel()
	policy := rig.WriteFile(t, "policy.csv", "p, *, queues, shop.*, *, allow\n")
	config := rig.WriteFile(t, "natstomp.yaml", "queues: {settings: [{queue: shop.small, max_bytes: 64KiB}]}\nlimits: {body: 4KiB}\n")
	firstNode := &node{testserver.Start(t, "--config", config, "--authz-policy", policy), t}
	secondNode := &node{testserver.Start(t, "--config", config, "--nats-url", firstNode.NATSURL), t}
	c := rig.Connect(t, firstNode.TCPAddr, "login", "billing")
	for range 30 {
		c.SendFrameWithReceipt(rig.Send("/queue/shop/long", "x"))
	}
	for queueIsFull := false; !queueIsFull; queueIsFull = c.ReadAny().Command == "ERROR" {
		c.SendFrame(rig.Send("/queue/shop/small", strings.Repeat("x", 4<<10), "receipt", "r"))
	}
	for range 2 {
		c = rig.Connect(t, firstNode.TCPAddr, "login", "anna")
		c.Publish("/queue/payments", "x")
		c.ExpectDenied("write", "/queue/payments")
	}
	secondNode.waitForOutput("status", `ready +yes`, `shop.small .* 100% .* full \(max_bytes\)\nshop.long .* no consumers\n`,
		` 1 +billing .* queue full: shop.small has reached max_bytes\n`,
		` 2 +anna .* 127.0.0.1 .* no permission to write /queue/payments\n`)
	secondNode.expectUnhealthy(`natstomp: the broker needs attention: .*a queue is full\n`)
	secondNode.waitForOutput("queues ls --sort full", `WARNING\nshop.small `)
	for path, want := range map[string]string{
		"/api/v1/refusals": `"action":"write","destination":"/queue/payments"`, "/api/v1/policy": `"rules":1,`,
		"/api/v1/nothing": `{"error":"Not Found`, "/api/v1/drain": `{"error":"Method Not Allowed`,
	} {
		if got := rig.HTTPGet(t, "http://"+firstNode.AdminAddr+path); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", path, got, want)
		}
	}

	firstNode.Kill()
	secondNode.waitForOutput("status", `ready +no: `, `nats +not connected to nats://`)
	secondNode.expectUnhealthy(`needs attention: the node is not ready`)
	if got := secondNode.fetchHTTPStatus("GET", "/startupz"); got != 200 {
		t.Errorf("/startupz without NATS: got %d, want 200", got)
	}
	secondNode.Kill()
}

// TestFailedOptionalListener checks that the status command and the metrics report a listener that failed to start.
func TestFailedOptionalListener(t *testing.T) {
	t.Parallel()
	invalidPEM := rig.WriteFile(t, "invalid.pem", "not a certificate")
	srv := testserver.Start(t, "--listeners-tls-address", "127.0.0.1:0", "--listeners-optional",
		"--listeners-tls-cert-file", invalidPEM, "--listeners-tls-key-file", invalidPEM)
	(&node{srv, t}).expectUnhealthy(`(?s)ready +yes.*warning +the optional listener tls failed to start.*listeners.tls`)
	if got := rig.Metric(t, srv.AdminAddr, `natstomp_warnings{kind="failed_listener"}`); got != "1" {
		t.Errorf("got %s failed listeners, want 1", got)
	}
}
