package security_test

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestAuditLog checks that each security event appears exactly once in the audit log, with the session and the client's
// address.
func TestAuditLog(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		policyFile := rig.WriteFile(t, "policy.csv", "p, *, events, a.>, *, allow\np, *, queues, >, *, allow\n")
		srv := startServer(t, func(c *connector.Config) {
			enableJWTWithoutLeeway(t, c)
			c.Authz.Policy = policyFile
			c.Limits.Body, c.Limits.PendingBytes, c.Limits.OverflowBytes = 256<<10, 256<<10, 0
		})
		loginAs := func(sub string, headerPairs ...string) *rig.Client {
			c := srv.dial(rig.DialOptions{})
			c.Login(append(headerPairs, "passcode", newToken(t, tokens.Values{"sub": sub}))...)
			return c
		}
		clientByLogMessage := map[string]*rig.Client{} // the client that caused each audit message
		initialPolicyReloadCount := len(srv.auditRecords("policy.reloaded"))

		rejectedClient := srv.dial(rig.DialOptions{})
		rejectedClient.SendCommand("CONNECT", "accept-version", "1.2", "passcode", "x")
		rejectedClient.ExpectError(auth.AuthFailedText)
		clientByLogMessage["client.auth_failed"] = rejectedClient

		deniedClient := loginAs("denied/one")
		deniedClient.SendCommand("SEND", "destination", "/topic/b")
		deniedClient.ExpectError("access denied, no permission to write /topic/b")
		clientByLogMessage["client.denied"] = deniedClient

		silentClient := loginAs("silent", "heart-beat", "1,0")
		clientByLogMessage["client.timeout"] = silentClient

		expiredClient := srv.loginUntil(nextExpiry(), "tcp", "expired")
		expiredClient.ExpectFrame("ERROR")
		clientByLogMessage["session.expired"] = expiredClient

		kickedClient := loginAs("kicked")
		for _, c := range srv.Connections() {
			if c.Session == "kicked" && !disconnectAsOperator(t, srv, c.ID) {
				t.Error("the session to disconnect was not found")
			}
		}
		kickedClient.ExpectError("disconnected by an operator")
		clientByLogMessage["client.kicked"] = kickedClient

		slowClient, publisher := loginAs("slow"), loginAs("sends")
		slowClient.Subscribe("1", "/topic/a/b")
		for range 30 {
			publisher.Publish("/topic/a/b", strings.Repeat("x", 200<<10))
		}
		publisher.Publish("/topic/a/b", "", "receipt", "all")
		publisher.ExpectReceipt("all")
		poll.True(t, "slow", func() bool { return len(srv.auditRecords("client.slow")) > 0 })
		clientByLogMessage["client.slow"] = slowClient

		rig.ReplaceFile(t, policyFile, "p, *, events, a.>, *, allow\np, *, queues, >, *, allow\np, x, queues, >, *, allow\n")
		// With a call to Reload, the policy might be reloaded and logged twice.
		poll.True(t, "reloaded", func() bool { return len(srv.auditRecords("policy.reloaded")) > initialPolicyReloadCount })
		if got := srv.auditRecords("policy.reloaded"); len(got) != initialPolicyReloadCount+1 || got[initialPolicyReloadCount]["rules"] != 3.0 {
			t.Errorf("got the lines %v", got)
		}
		rig.ReplaceFile(t, policyFile, "p, broken\n")
		poll.True(t, "refused", func() bool { return len(srv.auditRecords("policy.refused")) > 0 })
		if got := srv.auditRecords("policy.refused"); len(got) != 1 {
			t.Errorf("got the lines %v", got)
		}
		if err := srv.Reload(); err == nil {
			t.Error("Reload accepted an invalid policy")
		}
		poll.True(t, "timeout", func() bool { return len(srv.auditRecords("client.timeout")) > 0 })

		sessionByLogMessage := map[string]string{
			"client.denied": "denied_one", "client.timeout": "silent", "session.expired": "expired", "client.kicked": "kicked", "client.slow": "slow",
		}
		for message, c := range clientByLogMessage {
			records := srv.auditRecords(message)
			if len(records) != 1 {
				t.Errorf("%s: got %d lines: %v", message, len(records), records)
				continue
			}
			if got, remoteAddr := records[0]["remote"], c.NetConn().LocalAddr().String(); got != remoteAddr {
				t.Errorf("%s: got the remote %v, want %s", message, got, remoteAddr)
			}
			if got, _ := records[0]["session"].(string); got != sessionByLogMessage[message] {
				t.Errorf("%s: got the session %q, want %q", message, got, sessionByLogMessage[message])
			}
		}
		for _, c := range []*rig.Client{deniedClient, silentClient, expiredClient, kickedClient, slowClient, publisher} {
			records := filterByRemoteAddr(srv.auditRecords("client.connected"), c.NetConn().LocalAddr().String())
			if len(records) != 1 || records[0]["identity"] == "" || records[0]["transport"] != "tcp" {
				t.Errorf("got the lines %v of one login", records)
			}
		}
		if got := srv.auditRecords("client.connected")[0]["identity"]; got != "denied/one" {
			t.Errorf("got the identity %v", got)
		}
	})
}

// controlChars contains characters that can start a new log line or control a terminal.
const controlChars = "\r\x1b[31m\x07\x7f\u0085\u2028\u2029\ufeff"

// TestLogInjection sends control characters in every client-supplied value and checks that none of them reaches the log
// or the text of an ERROR.
func TestLogInjection(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"none", "jwt"} {
		t.Run(mode, func(t *testing.T) {
			var textLog rig.Log
			srv := startServer(t, func(c *connector.Config) {
				if mode == "jwt" {
					enableJWT(t, c)
				}
				options := &slog.HandlerOptions{Level: slog.LevelDebug}
				c.Logger = slog.New(slog.NewMultiHandler(c.Logger.Handler(), slog.NewTextHandler(&textLog, options)))
			})
			passcode := newToken(t, nil)
			for _, raw := range []string{
				"CONNECT\naccept-version:1.2\nlogin:eve" + controlChars + "x\nclient-id:eve" + controlChars + "x\nhost:" + controlChars + "x\npasscode:" + passcode + "\n\n\x00",
				"CONNECT\naccept-version:9" + controlChars + "\n\n\x00",
				"CON" + controlChars + "\n\n\x00",
				"CONNECT\naccept-version:1.2\nlogin" + controlChars + "\n\n\x00",
				"GET /" + controlChars + " HTTP/1.1\r\n\r\n",
			} {
				c := srv.dial(rig.DialOptions{})
				if err := c.Write([]byte(raw)); err != nil {
					t.Fatal(err)
				}
				if f, err := c.Read(poll.Timeout); err == nil && f.Command == "CONNECTED" {
					_ = c.Close()
				}
			}
			payload := "\n" + controlChars
			for _, f := range []stompclient.Frame{
				stompclient.New("SEND", "destination", "/topic/"+payload),
				stompclient.New("SEND", "destination", payload),
				stompclient.New("SUBSCRIBE", "id", payload, "destination", "/topic/a", "ack", payload),
				stompclient.New("SUBSCRIBE", "id", "1", "destination", "/queue/"+payload),
				stompclient.New("UNSUBSCRIBE", "id", payload),
				stompclient.New("ACK", "id", payload),
				stompclient.New("COMMIT", "transaction", payload),
				stompclient.New("SEND", "destination", "/queue/a", "x-delay", payload),
				stompclient.New(payload[1:], "destination", "/queue/a"),
			} {
				c := srv.login("passcode", passcode)
				c.SendFrame(f)
				errorFrame := c.ExpectFrame("ERROR")
				if got := errorFrame.Get("message"); stripControlChars(got) != got {
					t.Errorf("%s: the ERROR says %q", f, got)
				}
			}
			if mode == "jwt" {
				for _, sub := range []string{"a\nb", "a\x1b[31mb"} {
					c := srv.dial(rig.DialOptions{})
					c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", newToken(t, tokens.Values{"sub": sub}))
					c.ExpectError(auth.AuthFailedText)
				}
			}
			header := http.Header{"Origin": {"http://evil\x1b[31m"}}
			if c, err := srv.tryDial(rig.DialOptions{Listener: "ws", Header: header}); err == nil {
				_ = c.Close()
			}
			srv.closeAll()
			poll.True(t, "end of all sessions", func() bool { return strings.Count(srv.Log.String(), "client.error") >= 12 })
			srv.logRecords("") // logRecords is called only because it fails the test if a log line is not valid JSON.
			for _, log := range []string{srv.Log.String(), textLog.String()} {
				for line := range strings.Lines(log) {
					if line = strings.TrimSuffix(line, "\n"); stripControlChars(line) != line {
						t.Errorf("control characters in the log: %q", line)
					}
					if !strings.HasPrefix(line, "time=") && !strings.HasPrefix(line, `{"time":`) {
						t.Errorf("a line of the log is not a record: %q", line)
					}
				}
			}
		})
	}
}

// stripControlChars removes control characters, Unicode line separators and invalid UTF-8 from text.
func stripControlChars(text string) string {
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 || r == 0x2028 || r == 0x2029 || r == utf8.RuneError {
			return -1
		}
		return r
	}, text)
}

// collectServerOutputs returns the log and the responses of the admin listener's endpoints, by source.
func (srv *server) collectServerOutputs() map[string]string {
	srv.t.Helper()
	outputs := map[string]string{"log": srv.Log.String()}
	for _, path := range []string{"/metrics", "/livez", "/readyz", "/startupz", "/api/stomp/connections", "/api/v1/connections", "/api/v1/refusals", "/stomp", "/", "/debug/vars"} {
		outputs[path] = rig.HTTPGet(srv.t, "http://"+srv.AdminAddrWithToken()+path)
	}
	return outputs
}
