package external_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	permissivePolicy = "p, *, events, app.>, *, allow\np, *, queues, >, *, allow\n"
	rootOnlyPolicy   = "p, root, events, app.>, *, allow\n"
)

// sharedPolicyNodes is a pair of nodes that load their policy from a key-value bucket of the same NATS server.
type sharedPolicyNodes struct {
	t     *testing.T
	nats  *natsServer
	url   string
	nodes [2]*testserver.Server
}

// newSharedPolicyNodes starts a NATS server with the given authorization block, and two nodes that log in as the user
// stomp.
func newSharedPolicyNodes(t *testing.T, authorization string) *sharedPolicyNodes {
	t.Helper()
	p := &sharedPolicyNodes{t: t, nats: startSingleNATS(t, authorization)}
	p.url = "nats://stomp:secret@127.0.0.1:" + strconv.Itoa(p.nats.port)
	for i := range p.nodes {
		p.nodes[i] = testserver.StartWithoutWaiting(t, "--nats-url", p.url, "--authz-kv")
	}
	return p
}

// pushPolicy runs "natstomp policy push", as shown in docs/reference/policies.md, and returns its output.
func (p *sharedPolicyNodes) pushPolicy(policy string) (string, error) {
	p.t.Helper()
	binary, err := testserver.Binary()
	if err != nil {
		p.t.Fatal(err)
	}
	file := filepath.Join(p.t.TempDir(), "policy.csv")
	if err := os.WriteFile(file, []byte(policy), 0o600); err != nil {
		p.t.Fatal(err)
	}
	page, err := os.ReadFile(filepath.Join("..", "..", "docs", "reference", "policies.md"))
	if err != nil {
		p.t.Fatal(err)
	}
	documentedCommand := regexp.MustCompile(`natstomp (policy push .*) nats://n1\.example:4222`).FindSubmatch(page)
	if documentedCommand == nil {
		p.t.Fatal("docs/reference/policies.md does not show the command")
	}
	cmd := exec.Command(binary, append(strings.Fields(string(documentedCommand[1])), p.url)...)
	cmd.Dir = filepath.Dir(file)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// waitForRuleCount waits until the active policy of both nodes has the given number of rules.
func (p *sharedPolicyNodes) waitForRuleCount(wantRuleCount int) {
	p.t.Helper()
	for _, node := range p.nodes {
		poll.Until(p.t, func() error {
			if got, want := rig.Metric(p.t, node.AdminAddr, "natstomp_policy_rules"), fmt.Sprint(wantRuleCount); got != want {
				return fmt.Errorf("%s rules are in force, want %s", got, want)
			}
			return nil
		})
	}
}

// waitForReadiness waits until the node's readiness text contains want.
func waitForReadiness(t *testing.T, node *testserver.Server, want string) {
	t.Helper()
	poll.Until(t, func() error {
		got, err := node.Readiness()
		if err == nil && !strings.Contains(got, want) {
			err = fmt.Errorf("readiness is %q, want %q", got, want)
		}
		return err
	})
}

// TestPolicyPush starts two nodes with an empty policy bucket. A pushed policy must reach both nodes, also after a NATS
// outage. An invalid policy must be rejected by the push command and by the nodes.
// Regression test for apache/casbin#40.
func TestPolicyPush(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := newSharedPolicyNodes(t, documentedAuthorization(t))
	for _, node := range p.nodes {
		waitForReadiness(t, node, "no authorization policy is loaded yet")
		_, err := rig.Open(node.TCPAddr)
		if err == nil || !strings.Contains(err.Error(), "no authorization policy is loaded yet, try again later") {
			t.Errorf("CONNECT without a policy: got %v, want an ERROR", err)
		}
	}
	if out, err := p.pushPolicy("p, *, events, app.>, raed, allow\n"); err == nil || !strings.Contains(out, `policy.csv:1: action "raed" is not one of`) {
		t.Fatalf("pushing a broken policy: got %q, %v", out, err)
	}
	waitForReadiness(t, p.nodes[0], "no authorization policy is loaded yet")

	if out, err := p.pushPolicy(permissivePolicy); err != nil || out != "Pushed policy.csv as revision 1.\n" {
		t.Fatalf("got %q, %v", out, err)
	}
	p.waitForRuleCount(2)
	sessions := make([]*rig.Client, len(p.nodes))
	for i, node := range p.nodes {
		waitForReadiness(t, node, "ok")
		sessions[i] = rig.Connect(t, node.TCPAddr)
		sessions[i].SendFrameWithReceipt(rig.Subscribe("s", "/topic/app/x"))
	}

	// Write invalid policies directly to the bucket. The nodes must reject them, report that, and keep the current
	// policy.
	_, js := connectNative(t, "nats://admin:secret@127.0.0.1:"+strconv.Itoa(p.nats.port))
	kv, err := js.KeyValue(t.Context(), "natstomp_policy")
	if err != nil {
		t.Fatal(err)
	}
	for i, invalidPolicy := range []string{"p, *, events, app.>, *, alow\n", "", "p, *\n"} {
		if _, err := kv.PutString(t.Context(), "policy.csv", invalidPolicy); err != nil {
			t.Fatal(err)
		}
		for _, node := range p.nodes {
			poll.Until(t, func() error {
				text := rig.HTTPGet(t, "http://"+node.AdminAddr+"/metrics")
				if want := fmt.Sprintf("natstomp_policy_reloads_total{result=\"refused\"} %d\n", i+1); !strings.Contains(text, want) ||
					!strings.Contains(text, "natstomp_settings_refused 1\n") {
					return fmt.Errorf("the metrics do not say %s", want)
				}
				return nil
			})
			waitForPolicyWarning(t, node, "failed to load the policy, so the previous policy stays active: natstomp_policy, revision ")
		}
	}
	p.checkSubscriptions(sessions)
	if err := kv.Delete(t.Context(), "policy.csv"); err != nil {
		t.Fatal(err)
	}
	waitForPolicyWarning(t, p.nodes[1], "the policy was deleted")
	p.checkSubscriptions(sessions)

	// Push a policy under which the connected clients may no longer read their topic. Both nodes must
	// disconnect these clients with an ERROR.
	if out, err := p.pushPolicy(rootOnlyPolicy); err != nil {
		t.Fatalf("got %q, %v", out, err)
	}
	for _, c := range sessions {
		c.ExpectError("access denied, ")
	}
	for _, node := range p.nodes {
		waitForReadiness(t, node, "ok")
	}
	p.checkOutage(js)
}

// waitForPolicyWarning waits until the node has a warning that contains text, and checks that the node is still ready.
func waitForPolicyWarning(t *testing.T, node *testserver.Server, text string) {
	t.Helper()
	poll.True(t, "the warning "+text, func() bool {
		return strings.Contains(rig.HTTPGet(t, "http://"+node.AdminAddr+"/api/v1/overview"), text)
	})
	waitForReadiness(t, node, "ok")
}

// checkSubscriptions publishes one topic message on each node and checks that every session receives each message.
func (p *sharedPolicyNodes) checkSubscriptions(sessions []*rig.Client) {
	p.t.Helper()
	for i, node := range p.nodes {
		rig.Connect(p.t, node.TCPAddr).SendFrameWithReceipt(rig.Send("/topic/app/x", fmt.Sprint(i)))
		for _, c := range sessions {
			if f := c.ReadAny(); f.Command != "MESSAGE" || string(f.Body) != fmt.Sprint(i) {
				p.t.Fatalf("got %s, want message %d", f, i)
			}
		}
	}
}

// checkOutage restarts NATS. It checks that the current policy stays active, and that a policy pushed afterwards
// reaches both nodes.
func (p *sharedPolicyNodes) checkOutage(js jetstream.JetStream) {
	t := p.t
	rootSessions := make([]*rig.Client, len(p.nodes))
	for i, node := range p.nodes {
		rootSessions[i] = rig.Connect(t, node.TCPAddr, "login", "root")
		rootSessions[i].SendFrameWithReceipt(rig.Subscribe("s", "/topic/app/x"))
	}
	p.nats.stop()
	if out, err := p.pushPolicy("p, nobody, events, x, *, allow\n"); err == nil {
		t.Errorf("pushing to a stopped NATS server: got %q, want an error", out)
	}
	p.nats.start(t)
	for _, node := range p.nodes {
		waitForReadiness(t, node, "ok")
	}
	for _, c := range rootSessions {
		// The receipt shows that the session has survived the NATS outage.
		c.SendFrameWithReceipt(stompclient.New("BEGIN", "transaction", "t"))
	}
	if out, err := p.pushPolicy("p, nobody, events, x, *, allow\np, nobody, events, y, *, allow\np, nobody, events, z, *, allow\n"); err != nil {
		t.Fatalf("got %q, %v", out, err)
	}
	p.waitForRuleCount(3)
	for _, c := range rootSessions {
		c.ExpectError("access denied, ")
	}
	poll.Until(t, func() error {
		kv, err := js.KeyValue(t.Context(), "natstomp_policy")
		if err != nil {
			return err
		}
		_, err = kv.Get(t.Context(), "policy.csv")
		return err
	})
}

// TestPolicyPushNeedsPermission runs natstomp as a NATS user that may not write to the key-value bucket that holds the
// policy. It checks that the push command fails, and that the nodes can still load a policy from the bucket.
func TestPolicyPushNeedsPermission(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	authorization := documentedAuthorization(t)
	readOnlyAuthorization := regexp.MustCompile(`(?m)^ *"\$KV\.natstomp_policy\.policy\.csv".*\n`).ReplaceAllString(authorization, "")
	if readOnlyAuthorization == authorization {
		t.Fatal("the documentation does not list this permission")
	}
	p := newSharedPolicyNodes(t, readOnlyAuthorization)
	waitForReadiness(t, p.nodes[0], "no authorization policy is loaded yet")
	if out, err := p.pushPolicy(rootOnlyPolicy); err == nil || !strings.Contains(out, "natstomp_policy") {
		t.Errorf("pushing without the permission: got %q, %v, want an error", out, err)
	}
	_, js := connectNative(t, "nats://admin:secret@127.0.0.1:"+strconv.Itoa(p.nats.port))
	kv, err := js.KeyValue(t.Context(), "natstomp_policy")
	if err == nil {
		_, err = kv.PutString(t.Context(), "policy.csv", rootOnlyPolicy)
	}
	if err != nil {
		t.Fatal(err)
	}
	p.waitForRuleCount(1)
}
