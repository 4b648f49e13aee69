package security_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestReportDeniedSubscription checks that the ERROR for a denied SUBSCRIBE contains the receipt id and the
// destination. The client needs them to skip that subscription when it reconnects. The user's other connections must
// stay open.
// Regression test for stomp-js/stompjs#435.
func TestReportDeniedSubscription(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, alice, events, open.>, *, allow\n")
	})
	otherSession := srv.login("passcode", newToken(t, nil))
	otherSession.Subscribe("1", "/topic/open/a")
	destinations := []string{"/topic/open/a", "/topic/closed/b", "/queue/closed", "/topic/open/c"}
	for len(destinations) > 2 {
		c := srv.login("passcode", newToken(t, nil))
		for i, destination := range destinations {
			c.SendCommand("SUBSCRIBE", "id", fmt.Sprint(i), "destination", destination, "receipt", destination)
		}
		f, err := c.Read(poll.Timeout)
		for ; err == nil && f.Command == "RECEIPT"; f, err = c.Read(poll.Timeout) {
		}
		deniedDestination := f.Get("receipt-id")
		if err != nil || f.Command != "ERROR" || !strings.HasSuffix(f.Get("message"), "no permission to read "+deniedDestination) {
			t.Fatalf("got %s, %v, want an ERROR that names the destination", f, err)
		}
		if err := c.ExpectClose(poll.Timeout); err != nil {
			t.Fatal(err)
		}
		destinations = slices.DeleteFunc(destinations, func(d string) bool { return d == deniedDestination })
	}
	c := srv.login("passcode", newToken(t, nil))
	for i, destination := range destinations {
		c.Subscribe(fmt.Sprint(i), destination)
	}
	c.Publish("/topic/open/a", "x")
	c.ExpectFrame("MESSAGE")
	otherSession.ExpectFrame("MESSAGE")
}

// TestReportExpiredTokenInALoop runs a client that keeps reconnecting with an expired token. The server must reject,
// close and throttle it. The log must have one warning per address and, later, one summary with the number of repeats.
// The metrics must count every attempt.
// Regression test for spring-projects/spring-framework#23039 and Talent-Catalog/talentcatalog#3128.
func TestReportExpiredTokenInALoop(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const loginAttemptCount = 12
		addr := newLoopbackAddr()
		srv := startServer(t, func(c *connector.Config) { enableJWT(t, c) })
		expiredToken := newToken(t, tokens.Values{"exp": time.Now().Add(-time.Hour).Unix()})
		readNonDebugRecords := func() (lines []logRecord) {
			for line := range strings.Lines(srv.Log.String()) {
				var r logRecord
				if err := json.Unmarshal([]byte(line), &r); err != nil {
					t.Fatal(err)
				}
				if r["level"] != "DEBUG" {
					lines = append(lines, r)
				}
			}
			return filterByRemoteAddr(lines, ipOf(addr))
		}
		start := time.Now()
		for range loginAttemptCount {
			srv.failLogin(addr, "login", "browser", "passcode", expiredToken)
		}
		expectElapsed(t, start, (loginAttemptCount-5)*time.Second/5) // Five are answered at once, then five a second.
		otherAddr := newLoopbackAddr()
		srv.failLogin(otherAddr, "login", "browser", "passcode", expiredToken)
		if got := srv.authFailureCount("expired"); got != fmt.Sprint(loginAttemptCount+1) {
			t.Errorf("the metrics count %s refusals, want %d", got, loginAttemptCount+1)
		}
		if records := readNonDebugRecords(); len(records) != 1 || records[0]["msg"] != "client.auth_failed" || records[0]["level"] != "WARN" || records[0]["code"] != "expired" {
			t.Errorf("got %v of %d refusals, want one warning", records, loginAttemptCount)
		}
		if records := filterByRemoteAddr(srv.auditRecords("client.auth_failed"), ipOf(otherAddr)); len(records) != 1 {
			t.Errorf("got %v for the other address", records)
		}
		srv.Stop() // This logs the summary of repeated failures, which is otherwise logged once a minute.
		if records := readNonDebugRecords(); len(records) != 2 || records[1]["repeated"] != loginAttemptCount-1.0 || records[1]["remote"] != ipOf(addr) || records[1]["code"] != "expired" {
			t.Errorf("got %v at the end, want the other %d in one line", records, loginAttemptCount-1)
		}
	})
}

// authFailureCount returns the value of the metric that counts failed logins with the given reason.
func (srv *server) authFailureCount(reason string) string {
	return rig.Metric(srv.t, srv.ListenerAddr("admin"), `natstomp_auth_failures_total{reason="`+reason+`"}`)
}

// TestReportConnectionsPerUser checks that limits.connections_per_user counts all connections of a user, whatever their
// transport or login header. Reaching the limit must not affect other users, and must not count as a failed login. A
// session stops counting toward the limit when it closes, expires or is disconnected by an operator.
// Regression test for a case from wiki.openraildata.com.
func TestReportConnectionsPerUser(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const maxPerUser = 2
		srv := startServer(t, func(c *connector.Config) {
			enableJWTWithoutLeeway(t, c)
			c.Limits.ConnectionsPerUser = maxPerUser
		})
		newTokenFor := func(name string) string { return newToken(t, tokens.Values{"sub": name}) }
		loginOver := func(transport, name string) *rig.Client {
			c := srv.dial(rig.DialOptions{Listener: transport})
			c.Login("login", "any", "passcode", newTokenFor(name))
			return c
		}
		addr := newLoopbackAddr()
		expectLimitReached := func() {
			t.Helper()
			for _, transport := range []string{"tcp", "tls", "ws", "wss"} {
				c := srv.dial(rig.DialOptions{Listener: transport, LocalAddr: addr})
				c.SendCommand("CONNECT", "accept-version", "1.2", "login", transport, "passcode", newTokenFor("alice"))
				c.ExpectError("connection limit reached for this user, limits.connections_per_user is 2")
			}
		}
		a, b := loginOver("tcp", "alice"), loginOver("wss", "alice")
		expectLimitReached()
		otherUserClients := []*rig.Client{loginOver("tcp", "bob"), loginOver("ws", "alice/"), loginOver("tls", "Alice")}
		waitUntilUserCanConnect := func() {
			t.Helper()
			poll.True(t, "the session is closed", func() bool { return len(srv.Connections()) == maxPerUser-1+len(otherUserClients) })
		}
		for reason, c := range map[string]*rig.Client{"closed": a, "kicked": b} {
			switch reason {
			case "closed":
				_ = c.Close()
			case "kicked":
				for _, info := range srv.Connections() {
					if info.Transport == "wss" && !disconnectAsOperator(t, srv, info.ID) {
						t.Error("the session to disconnect was not found")
					}
				}
				c.ExpectError("disconnected by an operator")
			}
			waitUntilUserCanConnect()
			c = loginOver("tcp", "alice")
			expectLimitReached()
			_ = c.Close()
			waitUntilUserCanConnect()
			srv.loginUntil(nextExpiry(), "tcp", "alice").ExpectError("token expired")
			loginOver("tcp", "alice")
		}
		expectLimitReached()
		for _, c := range otherUserClients {
			c.ExpectIdle()
		}
		if failureRecords := srv.auditRecords("client.auth_failed"); len(failureRecords) != 0 {
			t.Errorf("got %v, as if the logins were wrong", failureRecords)
		}
	})
}

// TestReportLargeToken checks that tokens of up to 16 KiB work by default as a passcode, in the Authorization header
// and in a refresh. A larger passcode gets an ERROR that names the limit, and a larger bearer token fails
// authentication.
// Regression test for rabbitmq/rabbitmq-server#13535.
func TestReportLargeToken(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableJWT(t, c) })
	newTokenOfSize := func(size int) string {
		// Base64 turns 3 bytes into 4. Subtract 300 bytes to leave room for the token's header, other claims and
		// signature.
		fillerLength := size*3/4 - 300
		return newToken(t, tokens.Values{"groups": strings.Repeat("g", fillerLength)})
	}
	for _, kib := range []int{6, 12, 15} {
		token := newTokenOfSize(kib << 10)
		for _, transport := range []string{"tcp", "tls", "ws", "wss"} {
			c := srv.dial(rig.DialOptions{Listener: transport})
			c.Login("login", "alice", "passcode", token)
			c.ExpectIdle()
		}
		c := srv.dial(rig.DialOptions{Listener: "ws", Header: http.Header{"Authorization": {"Bearer " + token}}})
		c.Login()
		c.ExpectIdle()
		c.Publish("/$auth/refresh", token, "receipt", "renewed")
		c.ExpectReceipt("renewed")
	}
	oversizedToken := newTokenOfSize(17 << 10)
	for _, transport := range []string{"tcp", "wss"} {
		c := srv.dial(rig.DialOptions{Listener: transport})
		c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", oversizedToken)
		c.ExpectError("limits.passcode is 16384")
	}
	c := srv.dial(rig.DialOptions{Listener: "ws", Header: http.Header{"Authorization": {"Bearer " + oversizedToken}}})
	c.SendCommand("CONNECT", "accept-version", "1.2")
	c.ExpectError(auth.AuthFailedText)
}
