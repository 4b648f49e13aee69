package security_test

import (
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// tokenCarrier is one method of presenting a token to the server, on one transport.
type tokenCarrier struct {
	name      string
	transport string
	canCarry  func(token string) bool
	sendToken func(c *loginAttempt)
}

// loginAttempt is one client's attempt to authenticate with a token.
type loginAttempt struct {
	server   *server
	opts     rig.DialOptions
	token    string
	conn     *stompclient.Conn
	response stompclient.Frame
	err      error
}

func (attempt *loginAttempt) connect(headerPairs ...string) {
	if attempt.conn, attempt.err = attempt.server.tryDial(attempt.opts); attempt.err == nil {
		attempt.response, attempt.err = attempt.conn.Connect("1.2", headerPairs...)
	}
}

// tokenCarriers returns the ways in which a client can present a token. The passcode header is used on all four
// transports. The Authorization header, a cookie and a token refresh are each used on only one transport.
func tokenCarriers() []tokenCarrier {
	fitsSTOMPHeader := func(token string) bool { return !strings.ContainsAny(token, "\n\r\x00") }
	fitsHTTPHeader := func(token string) bool {
		return fitsSTOMPHeader(token) && strings.TrimSpace(token) == token && len(token) < 50<<10
	}
	sendAsPasscode := func(attempt *loginAttempt) { attempt.connect("login", "root", "passcode", attempt.token) }
	carriers := []tokenCarrier{
		{"bearer", "wss", fitsHTTPHeader, func(attempt *loginAttempt) {
			attempt.opts.Header = http.Header{"Authorization": {"Bearer " + attempt.token}}
			attempt.connect("login", "root")
		}},
		{"cookie", "ws", fitsHTTPHeader, func(attempt *loginAttempt) {
			attempt.opts.Header = http.Header{"Cookie": {cookieName + "=" + attempt.token}, "Origin": {allowedOrigin}}
			attempt.connect("login", "root")
		}},
		{"refresh", "tcp", func(string) bool { return true }, func(attempt *loginAttempt) {
			attempt.connect("passcode", newToken(attempt.server.t, nil))
			if attempt.err != nil {
				return
			}
			f := stompclient.New("SEND", "destination", "/$auth/refresh", "receipt", "r").WithBody([]byte(attempt.token))
			if attempt.err = attempt.conn.Send(f); attempt.err == nil {
				attempt.response, attempt.err = attempt.conn.Read(poll.Timeout)
			}
		}},
	}
	for _, transport := range []string{"tcp", "tls", "ws", "wss"} {
		carriers = append(carriers, tokenCarrier{"passcode", transport, fitsSTOMPHeader, sendAsPasscode})
	}
	return carriers
}

// enableAllAlgorithms is like enableJWT, but accepts the tokens of all [tokens.Signers].
func enableAllAlgorithms(t *testing.T, c *connector.Config) {
	t.Helper()
	c.Auth = tokens.Config(t).Auth
	c.Auth.JWT.Cookie = cookieName
	setAllowAllPolicy(t, c)
}

// runConcurrently calls f for each i from 0 to n-1 on eight goroutines, and waits for all calls.
func runConcurrently(n int, f func(i int)) {
	var wg sync.WaitGroup
	indexes := make(chan int)
	for range 8 {
		wg.Go(func() {
			for i := range indexes {
				f(i)
			}
		})
	}
	for i := range n {
		indexes <- i
	}
	close(indexes)
	wg.Wait()
}

// TestInvalidTokensAreRejected presents the invalid tokens of [tokens.Attacks] in each supported way, such as in a
// passcode or a cookie. The client must always get the same error text. The audit log must have one record with the
// specific reason for each rejection.
func TestInvalidTokensAreRejected(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableAllAlgorithms(t, c) })
	attacks := attackTokens(t)
	carriers := tokenCarriers()
	for n, carrier := range carriers {
		// The long test tier sends every invalid token by every method (passcode, cookie and so on). To save time, the
		// ordinary tier sends each token by only one method.
		shouldSendAttack := func(i int) bool {
			return carrier.canCarry(attacks[i].Token) && (tier.IsLong() || i%len(carriers) == n)
		}
		t.Run(carrier.name+" over "+carrier.transport, func(t *testing.T) {
			sendableTokenCount, clientAddrs := 0, make([]net.Addr, len(attacks))
			for i := range attacks {
				clientAddrs[i] = newLoopbackAddr()
				if carrier.canCarry(attacks[i].Token) {
					sendableTokenCount++
				}
			}
			if sendableTokenCount < len(attacks)*9/10 {
				t.Errorf("tried %d of %d", sendableTokenCount, len(attacks))
			}
			runConcurrently(len(attacks), func(i int) {
				if a := attacks[i]; shouldSendAttack(i) {
					attempt := &loginAttempt{server: srv, opts: rig.DialOptions{Listener: carrier.transport, LocalAddr: clientAddrs[i]}, token: a.Token}
					carrier.sendToken(attempt)
					attempt.expectRejected(t, a.Name, carrier.name)
				}
			})
			failureRecords := srv.auditRecords("client.auth_failed")
			for i, a := range attacks {
				if !shouldSendAttack(i) || carrier.name == "passcode" && len(a.Token) > 16<<10 {
					continue
				}
				records := filterByRemoteAddr(failureRecords, ipOf(clientAddrs[i]))
				if len(records) != 1 {
					t.Errorf("%s: got %d lines of the audit log", a.Name, len(records))
				} else if a.Code != "" && carrier.name != "cookie" && records[0]["code"] != a.Code {
					t.Errorf("%s: got the code %v, want %s", a.Name, records[0]["code"], a.Code)
				}
			}
		})
	}
}

// attackTokens returns the invalid tokens of [tokens.Attacks]. Some tokens are invalid only because their nbf, iat or
// exp claim is one second too far in the future (groups J9, J11 and J13). These tokens would become valid during the
// test. To prevent that, attackTokens creates those groups with a clock that is five minutes ahead.
func attackTokens(t *testing.T) []tokens.Attack {
	t.Helper()
	attacks, futureDatedAttacksByName := tokens.Attacks(t, time.Now()), make(map[string]tokens.Attack)
	for _, a := range tokens.Attacks(t, time.Now().Add(5*time.Minute)) {
		futureDatedAttacksByName[a.Name] = a
	}
	for i, a := range attacks {
		if strings.HasPrefix(a.Name, "J9 ") || strings.HasPrefix(a.Name, "J11 ") || strings.HasPrefix(a.Name, "J13 ") {
			attacks[i] = futureDatedAttacksByName[a.Name]
		}
	}
	return attacks
}

func ipOf(a net.Addr) string { return a.(*net.TCPAddr).IP.String() }

// expectRejected checks that the response is the expected ERROR and that the server closes the connection.
func (attempt *loginAttempt) expectRejected(t *testing.T, name, carrierName string) {
	t.Helper()
	if attempt.conn == nil {
		t.Errorf("%s: %v", name, attempt.err)
		return
	}
	defer attempt.conn.Close()
	want := auth.AuthFailedText
	if carrierName == "passcode" && len(attempt.token) > 16<<10 {
		want = "header line too long in the CONNECT frame, limits.passcode is 16384"
	}
	if got := attempt.response.Get("message"); attempt.response.Command != "ERROR" || got != want {
		t.Errorf("%s: got %s, %v, want the ERROR %q", name, attempt.response, attempt.err, want)
		return
	}
	if err := attempt.conn.ExpectClose(poll.Timeout); err != nil {
		t.Errorf("%s: %v", name, err)
	}
}

// TestEveryAlgorithm checks that the server accepts a valid token for each signing algorithm, in each supported way of
// presenting a token. The server must ignore the login header. This test complements TestInvalidTokensAreRejected,
// which would also pass on a server that rejects every token.
func TestEveryAlgorithm(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableAllAlgorithms(t, c) })
	for _, carrier := range tokenCarriers() {
		for alg, signer := range tokens.Signers() {
			attempt := &loginAttempt{server: srv, opts: rig.DialOptions{Listener: carrier.transport}, token: tokens.Sign(t, time.Now(), signer, tokens.Values{"kid": alg}, nil)}
			carrier.sendToken(attempt)
			switch {
			case attempt.err != nil:
				t.Errorf("%s over %s, %s: %v", carrier.name, carrier.transport, alg, attempt.err)
			case carrier.name == "refresh" && attempt.response.Get("receipt-id") != "r", carrier.name != "refresh" && attempt.response.Get("session") != "alice":
				t.Errorf("%s over %s, %s: got %s", carrier.name, carrier.transport, alg, attempt.response)
			}
			if attempt.conn != nil {
				_ = attempt.conn.Close()
			}
		}
	}
	poll.True(t, "end of the sessions", func() bool { return len(srv.Connections()) == 0 })
	for _, r := range srv.auditRecords("client.connected") {
		if r["identity"] != "alice" || r["session"] != "alice" {
			t.Fatalf("got the audit line %v", r)
		}
	}
}

// TestIdentityOfToken checks how the server derives the user's identity from the token's sub claim. Characters in the
// claim that are special in a policy must be treated literally. If the claim is missing, the server must not use the
// login header instead.
func TestIdentityOfToken(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, events, own.{sub}, *, allow\np, root, *, >, *, allow\n")
	})
	for _, login := range []string{"", "root", "alice", "role:admin"} {
		c := srv.dial(rig.DialOptions{})
		c.SendCommand("CONNECT", "accept-version", "1.2", "login", login, "client-id", "root", "passcode", newToken(t, tokens.Values{"sub": nil}))
		c.ExpectError(auth.AuthFailedText)
	}
	for _, sub := range []string{"a$$/topic/a", "a*", "a>", "a.b", "a/b", "é日", strings.Repeat("a", 256)} {
		c := srv.dial(rig.DialOptions{})
		f := c.Login("login", "root", "passcode", newToken(t, tokens.Values{"sub": sub}))
		if got := f.Get("session"); strings.Trim(got, "abcdefghijklmnopqrstuvwxyz_") != "" {
			t.Errorf("%q: got the session %q", sub, got)
		}
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/own/x")
		c.ExpectError("access denied")
	}
	c := srv.login("login", "root", "passcode", newToken(t, nil))
	c.Subscribe("1", "/topic/own/alice")
	poll.True(t, "end of the others", func() bool { return len(srv.Connections()) == 1 })
	if got := srv.Connections(); got[0].Login != "alice" {
		t.Errorf("got the connection %+v", got[0])
	}
	c.SendCommand("SUBSCRIBE", "id", "2", "destination", "/topic/own/root")
	c.ExpectError("access denied, no permission to read /topic/own/root")
}

// TestOriginAndCookie checks that the server accepts a token in a cookie only from a page with an allowed origin.
// Browsers attach cookies regardless of the page that connects, so a malicious page could otherwise log in as the user.
// The test also checks that tokens in other cookies or other authorization schemes are ignored.
func TestOriginAndCookie(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableJWT(t, c) })
	for origin, allowed := range map[string]bool{allowedOrigin: true, "https://evil.example": false, "null": false, allowedOrigin + ".evil.example": false} {
		c, err := srv.tryDial(rig.DialOptions{Listener: "ws", Header: http.Header{"Cookie": {cookieName + "=" + newToken(t, nil)}, "Origin": {origin}}})
		if (err == nil) != allowed {
			t.Errorf("%s: got %v", origin, err)
		}
		if err == nil {
			_ = c.Close()
		}
	}
	for name, header := range map[string]http.Header{
		"another cookie":  {"Cookie": {"other=" + newToken(t, nil)}},
		"another scheme":  {"Authorization": {"Basic " + newToken(t, nil)}},
		"nothing":         nil,
		"an empty bearer": {"Authorization": {"Bearer "}},
	} {
		c := srv.dial(rig.DialOptions{Listener: "ws", Header: header})
		c.SendCommand("CONNECT", "accept-version", "1.2")
		if got := c.ExpectError("").Get("message"); got != auth.AuthFailedText {
			t.Errorf("%s: got %q", name, got)
		}
	}
	// The WebSocket handshake carries a valid token, but CONNECT has an invalid passcode. The login must fail.
	c := srv.dial(rig.DialOptions{Listener: "ws", Header: http.Header{"Authorization": {"Bearer " + newToken(t, nil)}}})
	c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", "x")
	c.ExpectError(auth.AuthFailedText)
}

// TestSameTokenTwice checks that two connections with the same token are independent sessions.
func TestSameTokenTwice(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableJWT(t, c) })
	token := newToken(t, nil)
	a, b := srv.login("passcode", token), srv.login("passcode", token)
	a.SendCommand("BEGIN", "transaction", "t", "receipt", "r")
	a.ExpectReceipt("r")
	b.SendCommand("COMMIT", "transaction", "t")
	b.ExpectError("transaction")
	a.ExpectIdle()
}

// TestExpiryDuringConnect checks tokens that expire while the client connects. If the token expires before the CONNECT
// frame is complete, the server must reject it. If the token expires while the server checks it, the server must either
// reject it or close the new session at once. That race needs the real clock.
func TestExpiryDuringConnect(t *testing.T) {
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) { enableJWTWithoutLeeway(t, c); c.Limits.ConnectTimeout = time.Minute })
	expiry := time.Now().Round(time.Second).Add(time.Second)
	token := newToken(t, tokens.Values{"exp": expiry.Unix()})
	c := srv.dialAndSend("CONNECT\naccept-version:1.2\npasscode:" + token)
	time.Sleep(time.Until(expiry) - 30*time.Millisecond)
	runConcurrently(40, func(int) {
		attempt := &loginAttempt{server: srv, opts: rig.DialOptions{}, token: token}
		attempt.connect("passcode", token)
		if attempt.conn == nil {
			t.Error(attempt.err)
			return
		}
		defer attempt.conn.Close()
		f := attempt.response
		if f.Command == "CONNECTED" {
			var err error
			if f, err = attempt.conn.Read(poll.Timeout); err != nil {
				t.Error(err)
			}
		}
		if got := f.Get("message"); f.Command != "ERROR" || got != auth.AuthFailedText && got != "token expired" {
			t.Errorf("got %s", f)
		}
		if err := attempt.conn.ExpectClose(poll.Timeout); err != nil {
			t.Error(err)
		}
	})
	time.Sleep(time.Until(expiry))
	c.SendRaw("\n\n\x00")
	c.ExpectError(auth.AuthFailedText)
	poll.True(t, "end of the sessions", func() bool { return len(srv.Connections()) == 0 })
}
