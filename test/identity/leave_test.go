package identity_test

import (
	"errors"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
)

// TestAuditOfEnds: each client.connected has one client.disconnected with the reason, however the session ended and over
// whatever transport, and who never was connected has neither.
func TestAuditOfEnds(t *testing.T) {
	t.Parallel()
	g := start(t, func(c *connector.Config) {
		c.Limits.Heartbeat, c.Limits.WriteStall = 100*time.Millisecond, 200*time.Millisecond
	})
	ends := map[string]func(c *rig.Client, login string){
		"disconnect": func(c *rig.Client, _ string) { c.SendWithReceipt("DISCONNECT") },
		"closed":     func(c *rig.Client, _ string) { _ = c.Close() },
		"request":    func(c *rig.Client, _ string) { c.SendCommand("SEND"); c.ExpectFrame("ERROR") },
		"syntax":     func(c *rig.Client, _ string) { c.SendRaw("SEND\nx\n\n\x00"); c.ExpectFrame("ERROR") },
		"silent":     func(*rig.Client, string) {}, // Its heart-beats are missing.
		"kicked": func(c *rig.Client, login string) {
			for _, s := range g.Connections() {
				if s.Login == login {
					kick(t, g, s.ID)
				}
			}
			c.ExpectFrame("ERROR")
		},
		"stopping": func(*rig.Client, string) {},
	}
	want := map[string]string{} // The reasons of sessions.
	for _, over := range []string{"tcp", "ws"} {
		for reason, end := range ends {
			login := over + "-" + reason
			want[login] = reason
			c := g.come(rig.DialOptions{Listener: over})
			beat := "0,0"
			if reason == "silent" {
				beat = "100,0"
			}
			c.Login("login", login, "heart-beat", beat)
			end(c, login)
		}
	}
	want["tcp-cut"] = "cut"
	deaf, publisher := g.come(rig.DialOptions{}), g.login("login", "tcp-stopping-publisher")
	want["tcp-stopping-publisher"] = "stopping"
	if err := deaf.NetConn().(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		t.Fatal(err)
	}
	deaf.Login("login", "tcp-cut")
	deaf.Subscribe("1", "/topic/a")
	for range 12 { // Less than limits.pending_bytes.
		publisher.Publish("/topic/a", strings.Repeat("x", 1<<20))
	}
	want["ws-1009"], want["ws-1009-midway"] = "closed", "closed"
	tooLarge(t, g, "ws-1009", "")
	tooLarge(t, g, "ws-1009-midway", "SEND\ndestination:/topic/a\n\nhalf of what it was se")

	_ = g.come(rig.DialOptions{}).Close()
	refused := g.come(rig.DialOptions{})
	refused.SendCommand("SEND", "destination", "/topic/a")
	refused.ExpectFrame("ERROR")

	poll.True(t, "the ends before the stop", func() bool { return len(g.audit("client.disconnected")) == len(want)-3 })
	g.Stop()
	if got := len(g.audit("client.connected")); got != len(want) {
		t.Errorf("got %d logins, want %d", got, len(want))
	}
	for _, line := range g.audit("client.disconnected") {
		session, _ := line["session"].(string)
		if line["reason"] != want[session] || line["duration"] == "" || line["remote"] == "" || line["frames_in"] == 0.0 {
			t.Errorf("got %v, want the reason %q", line, want[session])
		}
		tooLarge := strings.HasPrefix(session, "ws-1009")
		if code := line["close_code"]; tooLarge != (code == 1009.0) {
			t.Errorf("got the code %v: %v", code, line)
		}
		if tooLarge && line["close_text"] != "Max frame length of 65536 has been exceeded." {
			t.Errorf("got %v", line)
		}
		delete(want, session)
	}
	if len(want) > 0 {
		t.Errorf("nothing tells of the end of %v", want)
	}
}

// TestDeafClients: whoever does not read is cut and called slow, over whatever transport.
func TestDeafClients(t *testing.T) {
	t.Parallel()
	for _, over := range []string{"tcp", "tls", "ws", "wss"} {
		t.Run(over, func(t *testing.T) {
			t.Parallel()
			g := start(t, func(c *connector.Config) { c.Limits.WriteStall = 300 * time.Millisecond })
			deaf, publisher := g.come(rig.DialOptions{Listener: over}), g.login()
			deaf.Login("login", "deaf")
			deaf.Subscribe("1", "/topic/a")
			for range 15 { // Less than limits.pending_bytes, more than sockets take.
				publisher.Publish("/topic/a", strings.Repeat("x", 1<<20))
			}
			poll.True(t, "the end", func() bool { return len(g.audit("client.disconnected")) == 1 })
			if all := g.audit("client.slow"); len(all) != 1 || all[0]["reason"] != "limits.write_stall" || all[0]["session"] != "deaf" {
				t.Errorf("got the lines %v", all)
			}
			if all := g.audit("client.disconnected"); all[0]["reason"] != "cut" || all[0]["session"] != "deaf" {
				t.Errorf("got the lines %v", all)
			}
		})
	}
}

// TestCloseFrameOfASilentClient: a client on a WebSocket is told why it was closed.
func TestCloseFrameOfASilentClient(t *testing.T) {
	t.Parallel()
	g := start(t, func(c *connector.Config) { c.Limits.Heartbeat = 100 * time.Millisecond })
	ws := webSocket(t, g, "login:x\nheart-beat:200,0\n")
	_, text, err := ws.Read(t.Context())
	var ce websocket.CloseError
	if !errors.As(err, &ce) || ce.Code != websocket.StatusPolicyViolation || !strings.Contains(ce.Reason, "silent for 400ms") {
		t.Errorf("got %q, %v", text, err)
	}
	if all := g.audit("client.timeout"); len(all) != 1 || all[0]["interval"] != "200ms" || all[0]["reason"] != ce.Reason {
		t.Errorf("got the lines %v", all)
	}
}

// tooLarge is a client whose library takes no frame of that size, after it has sent something.
func tooLarge(t *testing.T, g *server, login, sent string) {
	t.Helper()
	ws := webSocket(t, g, "login:"+login+"\n")
	if err := ws.Write(t.Context(), websocket.MessageText, []byte(sent)); err != nil {
		t.Fatal(err)
	}
	if err := ws.Close(websocket.StatusMessageTooBig, "Max frame length of 65536 has been exceeded."); err != nil {
		t.Error(err)
	}
}

// webSocket is a client whose close frames are seen, after its CONNECTED.
func webSocket(t *testing.T, g *server, headers string) *websocket.Conn {
	t.Helper()
	ws, _, err := websocket.Dial(t.Context(), "ws://"+g.ListenerAddr("ws")+"/stomp", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ws.CloseNow() })
	if err := ws.Write(t.Context(), websocket.MessageText, []byte("CONNECT\naccept-version:1.2\n"+headers+"\n\x00")); err != nil {
		t.Fatal(err)
	}
	if _, text, err := ws.Read(t.Context()); err != nil || !strings.HasPrefix(string(text), "CONNECTED\n") {
		t.Fatalf("got %q, %v", text, err)
	}
	return ws
}
