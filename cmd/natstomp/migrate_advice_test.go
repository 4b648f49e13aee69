package main

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/settingstest"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// findInFile returns the first group of the pattern's first match in a file.
func findInFile(t *testing.T, path, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	match := regexp.MustCompile("(?s)" + pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s does not match %s: %v", path, pattern, err)
	}
	return string(match[1])
}

// startWithPolicy starts a server with the logins, destinations and session queues of a configuration, and returns its
// address.
func startWithPolicy(t *testing.T, yaml, policy string) string {
	t.Helper()
	loaded, err := settingstest.Load([]string{
		"--config", rig.WriteFile(t, "natstomp.yaml", yaml), "--authz-policy", rig.WriteFile(t, "policy.csv", policy),
	})
	if err != nil {
		t.Fatal(err)
	}
	return rig.Start(t, func(c *connector.Config) {
		c.Auth, c.Authz, c.Destinations = loaded.Auth, loaded.Authz, loaded.Destinations
		c.Queues.Sessions, c.NATS.Embedded.Listen = loaded.Queues.Sessions, "off"
	}).ListenerAddr("tcp")
}

// checkUserDestination checks that a browser receives the messages for a user destination, but cannot read the denied
// queues.
func checkUserDestination(t *testing.T, addr, host, destination string, deniedQueues ...string) {
	t.Helper()
	login := func(name string) *rig.Client {
		return rig.Connect(t, addr, "host", host, "login", name, "passcode", "wonderland")
	}
	queue := strings.TrimPrefix(destination, "/user") + "-user7f" // This is how Spring resolves it for the session 7f.
	browser := login("browser")
	browser.Subscribe("s", queue)
	login("app").PublishWithReceipt(queue, "note")
	browser.ExpectMessage("note")
	for _, denied := range deniedQueues {
		c := login("browser")
		c.SendFrame(rig.Subscribe("s", denied))
		c.ExpectError("access denied")
	}
}

// TestSpringGuideUserDestinations follows both ways in which the guide allows user destinations.
func TestSpringGuideUserDestinations(t *testing.T) {
	t.Parallel()
	block := func(name string) string {
		return findInFile(t, "../../docs/migrate/spring.md", "```"+name+"\n(.*?)```")
	}
	users := rig.WriteFile(t, "users.txt", block("text users.txt"))
	yaml, policy := strings.Replace(block("yaml natstomp.yaml"), "users.txt", users, 1), block("csv policy.csv")
	checkUserDestination(t, startWithPolicy(t, yaml, policy), "/", "/user/queue/session.notes", "/queue/other")
	addr := startWithPolicy(t, yaml, policy+block("csv"))
	checkUserDestination(t, addr, "/", "/user/queue/notes", "/queue/orders", "/queue/orders.eu")
}

// TestImportReportUserDestinations follows the report's advice for a permission that ends inside a token.
func TestImportReportUserDestinations(t *testing.T) {
	t.Parallel()
	const definitions = `{"rabbit_version": "3.10.8", "vhosts": [{"name": "HOST"}],
		"users": [{"name": "app", "password": "wonderland"}, {"name": "browser", "password": "wonderland"}],
		"permissions": [{"user": "app", "vhost": "HOST", "write": ".*"},
			{"user": "browser", "vhost": "HOST", "read": "^notes-user.*"}]}`
	for _, host := range []string{"/", "shop"} {
		dir, input := t.TempDir(), rig.WriteFile(t, "definitions.json", strings.ReplaceAll(definitions, "HOST", host))
		runAndCheck(t, 0, "", "migrate", "config", input, "--out", dir)
		find := func(name, pattern string) string { return findInFile(t, filepath.Join(dir, name), pattern) }
		rule := strings.Replace(find("report.txt", `add the rule "(.*?)"`), "<user>", "browser", 1)
		addr := startWithPolicy(t, find("natstomp.yaml", "(.*)"), find("policy.csv", "(.*)")+rule)
		checkUserDestination(t, addr, host, find("report.txt", `use (/user/\S+)`), "/queue/other", "/queue/other-user7f")
	}
}

// TestKubeMQGuideTokens checks the guide's settings for the tokens of kubemqctl, and what happens without each of them.
func TestKubeMQGuideTokens(t *testing.T) {
	t.Parallel()
	const policy, notes = "p, *, *, >, *, allow", "/user/queue/notes"
	signer := tokens.Signers()["RS512"]
	key := rig.WriteFile(t, "public.pem", string(tokens.PublicPEM(t, signer.Public())))
	yaml := strings.Replace(findInFile(t, "../../docs/migrate/kubemq.md", "```yaml\n(.*?)```"), "public.pem", key, 1)
	token := func(owner string) string {
		return tokens.Sign(t, time.Now(), signer, nil, tokens.Values{
			"sub": "JWT Token", "aud": owner, "iss": nil, "exp": time.Now().Add(24 * time.Hour).Unix(),
		})
	}
	for _, claims := range []string{"[aud]", "[sub, aud]"} {
		addr := startWithPolicy(t, strings.Replace(yaml, "[aud]", claims, 1), policy)
		bob := rig.Connect(t, addr, "passcode", token("bob"))
		bob.Subscribe("s", notes)
		rig.Connect(t, addr, "passcode", token("ann")).PublishWithReceipt(notes, "for ann")
		bob.Publish(notes, "for bob")
		bob.ExpectMessage("for bob")
	}
	if conn, err := rig.Open(startWithPolicy(t, strings.Replace(yaml, "client_id_claims: [aud]", "", 1), policy), "passcode", token("ann")); err == nil {
		_ = conn.Close()
		t.Error("the default claims accepted a token, although all tokens have the same sub")
	}
	addr := startWithPolicy(t, strings.Replace(yaml, "RS512:", "", 1), policy)
	if conn, err := rig.Open(addr, "passcode", token("ann")); err == nil {
		_ = conn.Close()
		t.Error("a key without the prefix accepted RS512")
	}
}
