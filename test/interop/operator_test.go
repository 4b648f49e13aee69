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

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

const (
	// manyClients and manyQueues are there while somebody looks at the page.
	manyClients, manyQueues = 5_000, 1_000
	// openers is how many goroutines make them.
	openers = 64
)

// hostileTexts are logins and bodies that a page could take for more than texts: each would set pwned, or add an element.
var hostileTexts = []string{
	`<script>pwned=1</script>`, `<img src=x onerror="pwned=1">`, `"><svg onload=pwned=1>`, `</td></tr></table><iframe srcdoc="<script>parent.pwned=1</script>"></iframe>`,
	`<a href="javascript:pwned=1" autofocus onfocus="pwned=1">x</a>`, `' autofocus onfocus='pwned=1`, `javascript:pwned=1`, `<style>body{display:none}</style>`,
	`<base href="//evil.example/">`, `<meta http-equiv=refresh content="0;url=//evil.example/">`, `&lt;b&gt;&amp;`, `%3Cscript%3E`, `${pwned=1}`, `{{pwned=1}}`, `__proto__`,
	`<math><mtext></form><form><mglyph><style></math><img src onerror=pwned=1>`,
}

// hostileTokens are the like for destinations, which have no ">".
var hostileTokens = []string{
	`<img src=x onerror=pwned=1 x=`, `" autofocus onfocus="pwned=1`, `' onclick='pwned=1`, `javascript:pwned=1`, `<svg onload=pwned=1 x=`, `&lt;b&gt;`, `%2e%2e%2F`, `${pwned=1}`,
	`__proto__`, `constructor`, `#a`, `a=b&c`, `ünï☃`,
}

// TestOperatorPage goes through the page for operators as one does who has a keyboard, and looks at all that it shows.
func TestOperatorPage(t *testing.T) {
	t.Parallel()
	modules, err := nodeModules()
	if err != nil {
		t.Fatal(err)
	}
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("this test needs Chromium: apt-get install -y chromium")
	}
	srv := testserver.Start(t, "--config", rig.WriteFile(t, "natstomp.yaml", "listeners:\n  admin:\n    tokens: ["+operatorOf(t, "looks", "read")+", "+operatorOf(t, "acts", "operate")+"]\n"),
		"--limits-queues", "0", "--log-level", "warn")
	crowded(t, srv)
	victim := rig.Connect(t, srv.TCPAddr, "login", "victim")
	victim.SendFrameWithReceipt(rig.Subscribe("1", "/topic/quiet"))
	hostile(t, srv)
	sender := rig.Connect(t, srv.TCPAddr)
	for _, text := range []string{"one", "two", "three"} {
		sender.SendFrameWithReceipt(rig.Send("/queue/shown", text, "content-type", "text/plain"))
	}
	sender.SendFrameWithReceipt(rig.Send("/queue/failed", "letter"))
	sender.Subscribe("f", "/queue/failed", "ack", "client-individual")
	sender.SendWithReceipt("NACK", "id", sender.ExpectMessage("letter").Get("ack"), "requeue", "false")
	refused := rig.Connect(t, srv.TCPAddr, "login", hostileTexts[1])
	refused.Publish("/queue/shown", "x", "x-delay", hostileTexts[0])
	refused.ExpectError("x-delay")
	stop := keepSending(t, srv)
	defer stop()

	task, err := json.Marshal(map[string]any{
		"address": "http://" + srv.AdminAddr, "chromium": chromium, "texts": hostileTexts, "tokens": hostileTokens, "clients": manyClients, "queues": manyQueues,
	})
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "node", filepath.Join(javascript, "operator.mjs"), modules)
	cmd.Stdin = bytes.NewReader(task)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Fatal(err)
	}
	sender.ExpectMessage("letter")
	victim.ExpectError("disconnected by an operator")
	if out, err := srv.Command("queues", "ls", "--listeners-admin-address", srv.AdminAddr); err != nil || strings.Contains(out, "shown") {
		t.Errorf("got %v, %s, want no queue that was deleted", err, out)
	}
}

// operatorOf is an entry of listeners.admin.tokens whose name is the token too.
func operatorOf(t *testing.T, name, role string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(name), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%q", name+":"+string(hash)+":"+role)
}

// crowded opens many connections, which the test's end closes, and makes many queues.
func crowded(t *testing.T, srv *testserver.Server) {
	t.Helper()
	clients := make([]*stompclient.Conn, manyClients)
	t.Cleanup(func() {
		for _, c := range clients {
			if c != nil {
				_ = c.Close()
			}
		}
	})
	var wg sync.WaitGroup
	for first := range openers {
		wg.Go(func() {
			var err error
			for i := first; i < manyClients; i += openers {
				if clients[i], err = rig.Open(srv.TCPAddr, "login", fmt.Sprintf("client %04d", i)); err != nil {
					t.Error(err)
					return
				}
			}
			for i := first; i < manyQueues; i += openers {
				if err := clients[first].Confirm(rig.Send(fmt.Sprintf("/queue/many/%d", i), "x"), poll.Timeout); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

// hostile leaves each hostile text as a login, a body, a header, and in the names of a queue and a topic.
func hostile(t *testing.T, srv *testserver.Server) {
	t.Helper()
	for _, text := range hostileTexts {
		c := rig.Connect(t, srv.TCPAddr, "login", "hostile "+text)
		c.SendFrameWithReceipt(rig.Send("/queue/bodies", text, "note", text, text, "name"))
	}
	c := rig.Connect(t, srv.TCPAddr)
	for i, token := range hostileTokens {
		c.SendFrameWithReceipt(rig.Send("/queue/hostile/"+token, "x"))
		c.SendFrameWithReceipt(rig.Subscribe(fmt.Sprint(i, token), "/topic/hostile/"+token))
	}
}

// keepSending sends hostile bodies to a topic until the returned function is called.
func keepSending(t *testing.T, srv *testserver.Server) (stop func()) {
	t.Helper()
	c, err := rig.Open(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	end := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		defer c.Close()
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for n := 0; ; n++ {
			select {
			case <-tick.C:
			case <-end:
				return
			}
			text := hostileTexts[n%len(hostileTexts)]
			if err := c.Send(rig.Send("/topic/live/a", text, "note", text)); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() {
		close(end)
		wg.Wait()
	}
}
