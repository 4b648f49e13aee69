package security_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// minLeakLength is the length in bytes of the shortest substring of a secret that counts as a leak.
const minLeakLength = 12

// expectNoLeak checks that no output contains a substring of a secret.
func expectNoLeak(t *testing.T, secrets []string, outputs map[string]string) {
	t.Helper()
	for _, secret := range secrets {
		for source, text := range outputs {
			for i := range len(secret) - minLeakLength + 1 {
				if index := strings.Index(text, secret[i:i+minLeakLength]); index >= 0 {
					t.Errorf("%s shows %q: ...%s...", source, secret, text[max(0, index-200):min(len(text), index+100)])
					break
				}
			}
		}
	}
}

// secretPartsOfToken returns the claims and the signature of a token. The header is not secret, because it is easy to
// guess.
func secretPartsOfToken(token string) []string {
	return strings.FieldsFunc(token, func(r rune) bool { return r == '.' })[1:]
}

// TestTokensDoNotLeak sends valid and invalid tokens, both where the server expects a token and in unrelated headers
// and bodies. No part of a token may appear in a response, the log or the admin API.
func TestTokensDoNotLeak(t *testing.T) {
	t.Parallel()
	const password, hmacSecret = "canary-of-the-embedded-nats", "HS512:canary-0123456789abcdef0123456789abcdef0123456789abcdef0123456789"
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.JWT.HMACSecret = hmacSecret
		c.NATS.Embedded.Listen, c.NATS.Embedded.Users = "127.0.0.1:0", []string{"native:" + password}
	})
	signer := tokens.Signer{Algorithm: "HS512", Key: []byte(strings.TrimPrefix(hmacSecret, "HS512:"))}
	sign := func(claimOverrides tokens.Values) string {
		return tokens.Sign(t, time.Now(), signer, nil, claimOverrides)
	}
	validToken, expiredToken, otherUserToken := sign(tokens.Values{"jti": "canary-good"}), sign(tokens.Values{"jti": "canary-past", "exp": 1}), sign(tokens.Values{"jti": "canary-foreign", "sub": "bob"})
	secrets := []string{password, hmacSecret}
	responses := map[string]string{}
	invalidTokens := []string{expiredToken, otherUserToken[:len(otherUserToken)-6] + "AAAAAA", strings.Replace(expiredToken, ".", "..", 1)}
	for _, token := range append(invalidTokens, validToken, otherUserToken) {
		secrets = append(secrets, secretPartsOfToken(token)...)
	}
	sendAndRecord := func(opts rig.DialOptions, input string) {
		c := srv.dial(opts)
		if err := c.Write([]byte(input + "DISCONNECT\nreceipt:end\n\n\x00")); err != nil {
			t.Fatal(err)
		}
		for {
			f, err := c.Read(poll.Timeout)
			if err != nil {
				break
			}
			responses[fmt.Sprintf("response %d, to %.40q", len(responses), input)] = f.String() + string(f.Body)
		}
		_ = c.Close()
	}
	connectFrame := "CONNECT\naccept-version:1.2\npasscode:" + validToken + "\n\n\x00"
	for _, token := range invalidTokens {
		sendAndRecord(rig.DialOptions{}, "CONNECT\naccept-version:1.2\npasscode:"+token+"\n\n\x00")
		sendAndRecord(rig.DialOptions{Listener: "wss", Header: http.Header{"Authorization": {"Bearer " + token}}}, "CONNECT\naccept-version:1.2\n\n\x00")
		sendAndRecord(rig.DialOptions{Listener: "ws", Header: http.Header{"Cookie": {cookieName + "=" + token}}}, "CONNECT\naccept-version:1.2\n\n\x00")
	}
	for _, input := range []string{
		"CONNECT\naccept-version:1.2\npasscode:" + validToken[:80] + "\n" + validToken[80:] + "\n\n\x00",   // newline in the token
		"CONNECT\naccept-version:1.2\npasscode:" + validToken[:80] + "\x00" + validToken[80:] + "\n\n\x00", // NUL in the token
		"CONNECT\naccept-version:1.2\npasscode" + validToken + "\n\n\x00",                                  // missing colon
		"CONNECT\naccept-version:1.2\n:" + validToken + "\n\n\x00",                                         // missing header name
		"CONNECT\naccept-version:" + validToken + "\n\n\x00",                                               // wrong header
		"CONNECT\naccept-version:1.2\npasscode:" + strings.Repeat(validToken, 100) + "\n\n\x00",            // too long
		// The token is sent as the value of content-length.
		"CONNECT\naccept-version:1.2\npasscode:" + validToken + "\ncontent-length:" + validToken + "\n\n\x00",
		// The token is sent as the value of heart-beat.
		"CONNECT\naccept-version:1.2\npasscode:" + validToken + "\nheart-beat:" + validToken + "\n\n\x00",
		"CONNECT\naccept-version:9.9\npasscode:" + validToken + "\n\n\x00",                                // rejected before authentication
		"SEND\npasscode:" + validToken + "\n\n\x00",                                                       // token in a frame other than CONNECT
		connectFrame + connectFrame,                                                                       // second CONNECT
		connectFrame + "SEND\ndestination:/$auth/refresh\nreceipt:r\n\n" + validToken + "\x00",            // valid refresh
		connectFrame + "SEND\ndestination:/$auth/refresh\n\n" + expiredToken + "\x00",                     // refresh with an expired token
		connectFrame + "SEND\ndestination:/$auth/refresh\n\n" + otherUserToken + "\x00",                   // refresh as another user
		connectFrame + "SEND\ndestination:/$auth/refresh\ntransaction:t\n\n" + validToken + "\x00",        // refresh in a transaction
		connectFrame + "SEND\ndestination:/topic/a\npasscode:" + validToken + "\nx\\y:\n\n\x00",           // malformed frame
		connectFrame + "SUBSCRIBE\nid:1\ndestination:/$auth/refresh\npasscode:" + validToken + "\n\n\x00", // invalid SUBSCRIBE
		// This frame stores the token in a queue, both as a header and as the body.
		connectFrame + "SEND\ndestination:/queue/a\nreceipt:r\nAuthorization:Bearer " + validToken + "\n\n" + validToken + "\x00",
	} {
		sendAndRecord(rig.DialOptions{}, input)
	}
	c := srv.dial(rig.DialOptions{})
	c.Login("passcode", validToken, "login", "alice")
	for _, credentials := range [][2]string{{"native", "canary-of-somebody-else"}, {"native", password}} {
		nc, err := nats.Connect("nats://"+srv.Status().NATS.ClientAddress, nats.UserInfo(credentials[0], credentials[1]))
		if (err == nil) != (credentials[1] == password) {
			t.Errorf("%s of NATS: got %v", credentials[1], err)
		}
		if err == nil {
			nc.Close()
		}
	}
	secrets = append(secrets, "canary-of-somebody-else")
	outputs := srv.collectServerOutputs()
	expectNoLeak(t, secrets, outputs)
	expectNoLeak(t, secrets, responses)
	if !strings.Contains(outputs["/api/stomp/connections"], "alice") || !strings.Contains(outputs["log"], "alice") {
		t.Error("the outputs do not mention alice, so the test proves nothing")
	}
	if len(responses) < 27 {
		t.Errorf("got %d responses", len(responses))
	}
}

// TestPasscodesDoNotLeak checks that correct passcodes, wrong passcodes and the hashes in the users file do not appear
// in the log, the admin API or a reload error.
func TestPasscodesDoNotLeak(t *testing.T) {
	t.Parallel()
	const correctPasscode, wrongPasscode = "canary-right-passcode", "canary-wrong-passcode"
	aliceUsersFileLine := usersFileLine(t, "alice", correctPasscode, "")
	file := rig.WriteFile(t, "users.txt", aliceUsersFileLine)
	srv := startServer(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.UsersFile = "users", file
		setAllowAllPolicy(t, c)
	})
	secrets := []string{correctPasscode, wrongPasscode, strings.Split(aliceUsersFileLine, ":")[1]}
	srv.login("login", "alice", "passcode", correctPasscode)
	for _, credentials := range [][]string{{"login", "alice", "passcode", wrongPasscode}, {"login", "bob", "passcode", correctPasscode}, {"passcode", correctPasscode}} {
		c := srv.dial(rig.DialOptions{Listener: "ws"})
		c.SendCommand("CONNECT", append(credentials, "accept-version", "1.2")...)
		c.ExpectFrame("ERROR")
	}
	rig.ReplaceFile(t, file, aliceUsersFileLine+strings.Replace(aliceUsersFileLine, ":", "::", 1)+aliceUsersFileLine)
	err := srv.Reload()
	if err == nil {
		t.Error("Reload accepted an invalid users file")
	}
	outputs := srv.collectServerOutputs()
	outputs["error of Reload"] = fmt.Sprint(err)
	expectNoLeak(t, secrets, outputs)
}
