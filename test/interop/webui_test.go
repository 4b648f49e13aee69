package interop_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// clientCount and queueCount are the number of connections and queues that exist while the web UI is tested. They must
// be multiples of 100.
var clientCount, queueCount = tier.Pick(500, 5_000), tier.Pick(100, 1_000)

// setupWorkerCount is the number of goroutines that create the connections and queues.
const setupWorkerCount = 64

// htmlInjectionTexts are HTML and script injection attempts, used as logins and bodies. If the web UI failed to escape
// them, they would set the variable pwned or add an element to the page.
var htmlInjectionTexts = []string{
	`<script>pwned=1</script>`, `<img src=x onerror="pwned=1">`, `"><svg onload=pwned=1>`, `</td></tr></table><iframe srcdoc="<script>parent.pwned=1</script>"></iframe>`,
	`<a href="javascript:pwned=1" autofocus onfocus="pwned=1">x</a>`, `' autofocus onfocus='pwned=1`, `javascript:pwned=1`, `<style>body{display:none}</style>`,
	`<base href="//evil.example/">`, `<meta http-equiv=refresh content="0;url=//evil.example/">`, `&lt;b&gt;&amp;`, `%3Cscript%3E`, `${pwned=1}`, `{{pwned=1}}`, `__proto__`,
	`<math><mtext></form><form><mglyph><style></math><img src onerror=pwned=1>`,
}

// htmlInjectionDestinationNames are injection attempts for use in destination names, which cannot contain ">".
var htmlInjectionDestinationNames = []string{
	`<img src=x onerror=pwned=1 x=`, `" autofocus onfocus="pwned=1`, `' onclick='pwned=1`, `javascript:pwned=1`, `<svg onload=pwned=1 x=`, `&lt;b&gt;`, `%2e%2e%2F`, `${pwned=1}`,
	`__proto__`, `constructor`, `#a`, `a=b&c`, `ünï☃`,
}

// TestWebUI navigates the web UI in Chromium with the keyboard and checks what it displays, including under load and
// with injection attempts in the data.
func TestWebUI(t *testing.T) {
	if !tier.IsLong() { // The full load keeps a small machine busy, and the admin API limits the time of a request.
		t.Parallel()
	}
	srv := testserver.Start(t, "--config", rig.WriteFile(t, "natstomp.yaml", "listeners:\n  admin:\n    tokens: ["+adminTokenSetting(t, "looks", "read")+", "+adminTokenSetting(t, "acts", "operate")+"]\n"),
		"--limits-queues", "0", "--queues-sessions", "*-user*", "--log-level", "warn")
	createClientsAndQueues(t, srv)
	clientToDisconnect := rig.Connect(t, srv.TCPAddr, "login", "victim")
	clientToDisconnect.SendFrameWithReceipt(rig.Subscribe("1", "/topic/quiet"))
	sendHTMLInjections(t, srv)
	sender := rig.Connect(t, srv.TCPAddr)
	for _, text := range []string{"one", "two", "three"} {
		sender.SendFrameWithReceipt(rig.Send("/queue/shown", text, "content-type", "text/plain"))
	}
	sessionSubscriber := rig.Connect(t, srv.TCPAddr, "login", "browser", "client-id", "tab-7 "+htmlInjectionTexts[1])
	sessionSubscriber.Subscribe("1", "/queue/news-user1", "ack", "client")
	sender.SendFrameWithReceipt(rig.Send("/queue/news-user1", "headline"))
	sessionSubscriber.ExpectMessage("headline")
	sender.SendFrameWithReceipt(rig.Send("/queue/failed", "letter"))
	sender.Subscribe("f", "/queue/failed", "ack", "client-individual")
	sender.SendWithReceipt("NACK", "id", sender.ExpectMessage("letter").Get("ack"), "requeue", "false")
	rejectedClient := rig.Connect(t, srv.TCPAddr, "login", htmlInjectionTexts[1])
	rejectedClient.Publish("/queue/shown", "x", "x-delay", htmlInjectionTexts[0])
	rejectedClient.ExpectError("x-delay")
	stop := startInjectionPublisher(t, srv)
	defer stop()

	runWebUIScript(t, "webui.mjs", srv, map[string]any{
		"texts": htmlInjectionTexts, "tokens": htmlInjectionDestinationNames, "clients": clientCount, "queues": queueCount,
	})
	sender.ExpectMessage("letter")
	clientToDisconnect.ExpectError("disconnected by an operator")
	if out, err := srv.Command("queues", "ls", "--listeners-admin-address", srv.AdminAddr); err != nil || strings.Contains(out, "shown") {
		t.Errorf("got %v, %s, want a list without the deleted queue", err, out)
	}
}

// TestWebUIFailedListener checks that the overview shows an optional listener that failed to start.
func TestWebUIFailedListener(t *testing.T) {
	t.Parallel()
	invalidPEM := rig.WriteFile(t, "invalid.pem", "not a certificate")
	srv := testserver.Start(t, "--listeners-tls-address", "127.0.0.1:0", "--listeners-optional",
		"--listeners-tls-cert-file", invalidPEM, "--listeners-tls-key-file", invalidPEM)
	runWebUIScript(t, "webui_listener.mjs", srv, map[string]any{})
}

// runWebUIScript runs a script in testdata/js that opens srv's web UI in Chromium. It adds the address of the UI and
// the path of Chromium to task, and passes task to the script as JSON.
func runWebUIScript(t *testing.T, script string, srv *testserver.Server, task map[string]any) {
	t.Helper()
	modules, chromiumPath := requireChromium(t)
	task["address"], task["chromium"] = "http://"+srv.AdminAddr, chromiumPath
	input, err := json.Marshal(task)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "node", filepath.Join(jsDir, script), modules)
	cmd.Stdin = bytes.NewReader(input)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
}

// adminTokenSetting returns one quoted element for the list listeners.admin.tokens. The name is also used as the token.
func adminTokenSetting(t *testing.T, name, role string) string {
	t.Helper()
	return fmt.Sprintf("%q", credentialEntry(t, name, role))
}

// credentialEntry returns "name:hash:role", the format of both an admin token and a line of the users file. The name
// is also the secret.
func credentialEntry(t *testing.T, name, role string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(name), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return name + ":" + string(hash) + ":" + role
}

// createClientsAndQueues opens clientCount connections and creates queueCount queues. The connections are closed when
// the test finishes.
func createClientsAndQueues(t *testing.T, srv *testserver.Server) {
	t.Helper()
	clients := make([]*stompclient.Conn, clientCount)
	t.Cleanup(func() {
		for _, c := range clients {
			if c != nil {
				_ = c.Close()
			}
		}
	})
	var wg sync.WaitGroup
	for worker := range setupWorkerCount {
		wg.Go(func() {
			var err error
			for i := worker; i < clientCount; i += setupWorkerCount {
				if clients[i], err = rig.Open(srv.TCPAddr, "login", fmt.Sprintf("client %04d", i)); err != nil {
					t.Error(err)
					return
				}
			}
			for i := worker; i < queueCount; i += setupWorkerCount {
				if err := clients[worker].Confirm(rig.Send(fmt.Sprintf("/queue/many/%d", i), "x"), poll.Timeout); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// sendHTMLInjections uses the injection attempts as logins, bodies, headers, selectors, and queue and topic names.
func sendHTMLInjections(t *testing.T, srv *testserver.Server) {
	t.Helper()
	for _, text := range htmlInjectionTexts {
		c := rig.Connect(t, srv.TCPAddr, "login", "hostile "+text)
		c.SendFrameWithReceipt(rig.Send("/queue/bodies", text, "note", text, text, "name"))
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.Publish("/queue/selectors", "unwanted")
	for i, text := range htmlInjectionTexts {
		c.Subscribe(fmt.Sprint("selector", i), "/queue/selectors", "selector", "note = '"+strings.ReplaceAll(text, "'", "''")+"'", "x-priority", fmt.Sprint(i))
	}
	for i, token := range htmlInjectionDestinationNames {
		c.SendFrameWithReceipt(rig.Send("/queue/hostile/"+token, "x"))
		c.SendFrameWithReceipt(rig.Subscribe(fmt.Sprint(i, token), "/topic/hostile/"+token))
	}
	// An unknown header causes a compatibility warning. The web UI shows only the last one at first.
	for i, text := range htmlInjectionTexts[:2] {
		c.Subscribe(fmt.Sprint("warned", i), "/topic/warned", text, "x")
	}
}

// startInjectionPublisher publishes injection attempts to a topic until the returned function is called.
func startInjectionPublisher(t *testing.T, srv *testserver.Server) (stop func()) {
	t.Helper()
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		defer c.Close()
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-tick.C:
			case <-done:
				return
			}
			text := htmlInjectionTexts[n%len(htmlInjectionTexts)]
			if err := c.Send(rig.Send("/topic/live/a", text, "note", text)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}
