package security_test

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// deadlineGrace is how long the server extends an expired deadline, in case its process was paused.
const deadlineGrace = 50 * time.Millisecond

// TestDisconnectsAreAudited checks that each client.connected record has one client.disconnected record with the
// correct reason, on TCP and WebSocket. A connection that never logs in has neither record.
func TestDisconnectsAreAudited(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, nil)
		disconnectFuncByReason := map[string]func(c *rig.Client, login string){
			"disconnect": func(c *rig.Client, _ string) { c.SendWithReceipt("DISCONNECT") },
			"closed":     func(c *rig.Client, _ string) { _ = c.Close() },
			"request":    func(c *rig.Client, _ string) { c.SendCommand("SEND"); c.ExpectFrame("ERROR") },
			"syntax":     func(c *rig.Client, _ string) { c.SendRaw("SEND\nx\n\n\x00"); c.ExpectFrame("ERROR") },
			// This client does nothing, so the server closes the connection for missing heart-beats.
			"silent": func(*rig.Client, string) {},
			"kicked": func(c *rig.Client, login string) {
				for _, s := range srv.Connections() {
					if s.Login == login {
						disconnectAsOperator(t, srv, s.ID)
					}
				}
				c.ExpectFrame("ERROR")
			},
			"stopping": func(*rig.Client, string) {},
		}
		wantReasonBySession := map[string]string{} // the expected reason, by login
		for _, transport := range []string{"tcp", "ws"} {
			for reason, disconnect := range disconnectFuncByReason {
				login := transport + "-" + reason
				wantReasonBySession[login] = reason
				c := srv.dial(rig.DialOptions{Listener: transport})
				heartbeat := "0,0"
				if reason == "silent" {
					heartbeat = "100,0"
				}
				c.Login("login", login, "heart-beat", heartbeat)
				disconnect(c, login)
			}
		}
		wantReasonBySession["tcp-cut"] = "cut"
		stalledClient, publisher := srv.dial(rig.DialOptions{}), srv.login("login", "tcp-stopping-publisher")
		wantReasonBySession["tcp-stopping-publisher"] = "stopping"
		if err := stalledClient.NetConn().(testnet.Conn).SetReadBuffer(4 << 10); err != nil {
			t.Fatal(err)
		}
		stalledClient.Login("login", "tcp-cut")
		stalledClient.Subscribe("1", "/topic/a")
		publishMiB(publisher, 1)
		stalledClient.SendCommand("DISCONNECT")
		wantReasonBySession["ws-1009"], wantReasonBySession["ws-1009-midway"] = "closed", "closed"
		closeWithMessageTooBig(t, srv, "ws-1009", "")
		closeWithMessageTooBig(t, srv, "ws-1009-midway", "SEND\ndestination:/topic/a\n\nhalf of what it was se")

		_ = srv.dial(rig.DialOptions{}).Close()
		rejectedClient := srv.dial(rig.DialOptions{})
		rejectedClient.SendCommand("SEND", "destination", "/topic/a")
		rejectedClient.ExpectFrame("ERROR")

		poll.True(t, "the disconnects before the shutdown", func() bool { return len(srv.auditRecords("client.disconnected")) == len(wantReasonBySession)-3 })
		srv.Stop()
		if got := len(srv.auditRecords("client.connected")); got != len(wantReasonBySession) {
			t.Errorf("got %d logins, want %d", got, len(wantReasonBySession))
		}
		for _, line := range srv.auditRecords("client.disconnected") {
			sessionID, _ := line["session"].(string)
			if line["reason"] != wantReasonBySession[sessionID] || line["duration"] == "" || line["remote"] == "" || line["frames_in"] == 0.0 {
				t.Errorf("got %v, want the reason %q", line, wantReasonBySession[sessionID])
			}
			wantTooBigCloseCode := strings.HasPrefix(sessionID, "ws-1009")
			if code := line["close_code"]; wantTooBigCloseCode != (code == 1009.0) {
				t.Errorf("got the code %v: %v", code, line)
			}
			if wantTooBigCloseCode && line["close_text"] != "Max frame length of 65536 has been exceeded." {
				t.Errorf("got %v", line)
			}
			delete(wantReasonBySession, sessionID)
		}
		if len(wantReasonBySession) > 0 {
			t.Errorf("no client.disconnected record for %v", wantReasonBySession)
		}
	})
}

// TestClientsThatDoNotRead blocks the server's writes on every transport. A client that is only busy must stay
// connected and lose nothing. A connection that is closing, or whose heart-beats have stopped, must still end.
func TestClientsThatDoNotRead(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		// The network buffers 4 of these messages of 1 MiB, and a WebSocket client reads a fifth ahead. The total stays
		// below limits.pending_bytes.
		const messageCount = 7
		srv := startServer(t, func(c *connector.Config) { c.Limits.WriteStall, c.Listeners.WS.SockJS = time.Second, "/sockjs" })
		subscribe := func(transport, login string) *rig.Client {
			c := srv.dial(rig.DialOptions{Listener: transport})
			c.Login("login", login)
			c.Subscribe("1", "/topic/a")
			return c
		}
		var busyClients, leavingClients, failingClients []*rig.Client
		sockJSClient := subscribeOverSockJS(t, srv, "/topic/a")
		transports := []string{"tcp", "tls", "ws", "wss"}
		for _, transport := range transports {
			busyClients = append(busyClients, subscribe(transport, "busy"))
			leavingClients = append(leavingClients, subscribe(transport, "cut"))
			failingClients = append(failingClients, subscribe(transport, "request"))
		}
		for _, transport := range transports {
			srv.dial(rig.DialOptions{Listener: transport}).SendRaw(
				"CONNECT\naccept-version:1.2\nlogin:silent\nheart-beat:1000,0\n\n\x00SUBSCRIBE\nid:1\ndestination:/topic/a\n\n\x00")
		}
		bubble.Settle()
		publishMiB(srv.login(), messageCount)
		for i := range transports {
			leavingClients[i].SendCommand("DISCONNECT")
			failingClients[i].SendCommand("SEND")
		}

		// When these connections have ended, the busy ones have been blocked for longer than limits.write_stall too.
		poll.True(t, "the disconnects", func() bool { return len(srv.auditRecords("client.disconnected")) >= 3*len(transports) })
		for _, record := range srv.auditRecords("client.disconnected") {
			if record["reason"] != record["session"] { // Each client's login is the reason that it should get.
				t.Errorf("got %v", record)
			}
		}
		for _, record := range srv.auditRecords("client.slow") {
			if record["reason"] != "limits.write_stall" || record["session"] == "busy" {
				t.Errorf("got %v", record)
			}
		}
		for range messageCount {
			for _, c := range busyClients {
				c.ExpectFrame("MESSAGE")
			}
			readSockJSUntil(t, sockJSClient, "MESSAGE")
		}
		for _, c := range busyClients {
			c.ExpectIdle()
		}
	})
}

// publishMiB publishes count messages of 1 MiB to /topic/a, and waits until the server has delivered them.
func publishMiB(publisher *rig.Client, count int) {
	publisher.Subscribe("1", "/topic/a")
	for range count {
		publisher.Publish("/topic/a", strings.Repeat("x", 1<<20))
		publisher.ExpectFrame("MESSAGE")
	}
}

// subscribeOverSockJS logs in on the websocket transport of SockJS, and subscribes to destination.
func subscribeOverSockJS(t *testing.T, srv *server, destination string) *websocket.Conn {
	t.Helper()
	ws, _, err := websocket.Dial(t.Context(), "ws://"+srv.ListenerAddr("ws")+"/sockjs/0/a/websocket", nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ws.CloseNow() })
	ws.SetReadLimit(-1)
	frames := `["CONNECT\naccept-version:1.2\nlogin:busy\n\n\u0000","SUBSCRIBE\nid:1\nreceipt:r\ndestination:` + destination + `\n\n\u0000"]`
	if err := ws.Write(t.Context(), websocket.MessageText, []byte(frames)); err != nil {
		t.Fatal(err)
	}
	readSockJSUntil(t, ws, "RECEIPT")
	return ws
}

// readSockJSUntil reads up to the next frame with the given command.
func readSockJSUntil(t *testing.T, ws *websocket.Conn, command string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	for {
		_, message, err := ws.Read(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if bytes.HasPrefix(message, []byte(`a["`+command)) {
			return
		}
	}
}

// TestCloseFrameOfASilentClient checks that the WebSocket close frame explains a heart-beat timeout.
func TestCloseFrameOfASilentClient(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, nil)
		ws := loginWebSocket(t, srv, "login:x\nheart-beat:2000,0\n")
		start := time.Now()
		_, text, err := ws.Read(t.Context())
		expectElapsed(t, start, 4*time.Second+deadlineGrace)
		bubble.Settle()
		var closeErr websocket.CloseError
		if !errors.As(err, &closeErr) || closeErr.Code != websocket.StatusPolicyViolation || !strings.Contains(closeErr.Reason, "sent no data for 4s") {
			t.Errorf("got %q, %v", text, err)
		}
		if records := srv.auditRecords("client.timeout"); len(records) != 1 || records[0]["interval"] != "2s" || records[0]["reason"] != closeErr.Reason {
			t.Errorf("got the lines %v", records)
		}
	})
}

// closeWithMessageTooBig logs in over WebSocket, sends partialFrame, and closes with status 1009, as a client library
// does when it receives a message that is too large.
func closeWithMessageTooBig(t *testing.T, srv *server, login, partialFrame string) {
	t.Helper()
	ws := loginWebSocket(t, srv, "login:"+login+"\n")
	if err := ws.Write(t.Context(), websocket.MessageText, []byte(partialFrame)); err != nil {
		t.Fatal(err)
	}
	if err := ws.Close(websocket.StatusMessageTooBig, "Max frame length of 65536 has been exceeded."); err != nil {
		t.Error(err)
	}
}

// loginWebSocket opens a session and returns the underlying WebSocket, so that the test can see close frames.
func loginWebSocket(t *testing.T, srv *server, headers string) *websocket.Conn {
	t.Helper()
	ws, _, err := websocket.Dial(t.Context(), "ws://"+srv.ListenerAddr("ws")+"/stomp", nil)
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
