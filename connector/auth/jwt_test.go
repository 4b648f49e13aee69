package auth_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestTokenAttacksAreRefused checks that every forged or invalid token from tokens.Attacks is refused.
func TestTokenAttacksAreRefused(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	seenAttackIDs := map[string]bool{}
	for _, a := range tokens.Attacks(t, c.Now()) {
		t.Run(a.Name, func(t *testing.T) {
			for name, creds := range map[string]auth.Credentials{
				"passcode": {Passcode: a.Token}, "bearer": {Token: a.Token}, "with a login": {Login: "alice", Passcode: a.Token},
			} {
				if code := requireRefused(t, s, creds); a.Code != "" && code != a.Code {
					t.Errorf("%s: got code %s, want %s", name, code, a.Code)
				}
			}
		})
		id, _, _ := strings.Cut(a.Name, " ")
		seenAttackIDs[id] = true
	}
	for i := 1; i <= 17; i++ {
		if !seenAttackIDs[fmt.Sprintf("J%d", i)] {
			t.Errorf("J%d was not tried", i)
		}
	}
}

// TestEveryAlgorithm checks that a valid token is accepted for each algorithm, with and without a key ID.
func TestEveryAlgorithm(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	for alg, key := range signersByAlgorithm() {
		for name, header := range map[string]jsonFields{"with": {"kid": alg}, "without": nil} {
			i := requireAccepted(t, s, signToken(t, c.Now(), key, header, jsonFields{"roles": []string{"a", "b"}}))
			if i.Name != "alice" || i.Source != auth.SourceToken || strings.Join(i.Roles, " ") != "a b" {
				t.Errorf("%s %s kid: got %+v", alg, name, i)
			}
		}
	}
}

func TestBorderlineTokensAreAccepted(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	hmacSigner, unixTimeIn := signersByAlgorithm()["HS256"], func(d time.Duration) int64 { return c.Now().Add(d).Unix() }
	for name, change := range map[string]jsonFields{
		"exp past within leeway":       {"exp": unixTimeIn(-29 * time.Second)},
		"exp with a fraction":          {"exp": float64(unixTimeIn(time.Hour)) + 0.5},
		"nbf within leeway":            {"nbf": unixTimeIn(29 * time.Second)},
		"aud list with ours":           {"aud": []string{"other", "natstomp"}},
		"iat within leeway":            {"iat": unixTimeIn(29 * time.Second)},
		"exp at the maximum lifetime":  {"exp": unixTimeIn(24 * time.Hour)},
		"exp ahead by the leeway":      {"exp": unixTimeIn(24*time.Hour + 30*time.Second)},
		"name with special characters": {"sub": "a$$/b.c*>d äöü"},
		"name of 256 bytes":            {"sub": strings.Repeat("ü", 128)},
		"access token":                 {"token_use": "access"},
		"below 16 KiB":                 {"x": strings.Repeat("x", 11<<10)},
	} {
		i := requireAccepted(t, s, signToken(t, c.Now(), hmacSigner, jsonFields{"typ": "at+jwt"}, change))
		want := "alice"
		if sub, ok := change["sub"].(string); ok {
			want = sub
		}
		if i.Name != want {
			t.Errorf("%s: got the name %q, want %q", name, i.Name, want)
		}
	}
}

func TestTypeJOSEIsAccepted(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, tokens.HMACConfig(), c)
	requireAccepted(t, s, signToken(t, c.Now(), signersByAlgorithm()["HS256"], jsonFields{"typ": "JOSE"}, nil))
}

func TestTokenCanBeReused(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	token := signToken(t, c.Now(), signersByAlgorithm()["ES256"], nil, jsonFields{"jti": "1"})
	if a, b := requireAccepted(t, s, token), requireAccepted(t, s, token); a.Name != b.Name {
		t.Errorf("got %q and %q", a.Name, b.Name)
	}
}

func TestTokenExpiresDuringConnect(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	exp := c.Now().Add(time.Second)
	token := signToken(t, c.Now(), signersByAlgorithm()["RS256"], nil, jsonFields{"exp": exp.Unix()})
	want := exp.Add(30 * time.Second)
	c.advance(31*time.Second - time.Nanosecond)
	i := requireAccepted(t, s, token) // This is the last nanosecond in which the token is valid.
	if !i.Expires.Equal(want) {
		t.Errorf("got expiry %v, want %v", i.Expires, want)
	}
	c.advance(time.Nanosecond)
	if remainingLifetime := i.Expires.Sub(c.Now()); remainingLifetime > 0 {
		t.Errorf("got %v left, want none", remainingLifetime)
	}
	if code := requireRefused(t, s, auth.Credentials{Passcode: token}); code != auth.CodeExpired {
		t.Errorf("got code %s", code)
	}
}

// TestLoginHeaderIsIgnoredInJWTMode checks that the login header neither supplies a missing identity nor overrides the
// one in the token.
func TestLoginHeaderIsIgnoredInJWTMode(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	anonymousToken := signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"sub": nil})
	for _, creds := range []auth.Credentials{{Login: "alice", Passcode: anonymousToken}, {ClientID: "alice", Passcode: anonymousToken}, {Login: "alice", Token: anonymousToken}} {
		if code := requireRefused(t, s, creds); code != auth.CodeInvalidIdentity {
			t.Errorf("%+v: got code %s", creds, code)
		}
	}
	i, err := s.Authenticate(t.Context(), auth.Credentials{Login: "root", Passcode: signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, nil)})
	if err != nil || i.Name != "alice" {
		t.Errorf("got %q, %v, want alice", i.Name, err)
	}
	if code := requireRefused(t, s, auth.Credentials{Login: "alice"}); code != auth.CodeNoToken {
		t.Errorf("no token: got code %s", code)
	}
}

func TestClaims(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	cfg := jwtConfig(t)
	for _, tt := range []struct {
		rolesClaim  string
		payload     jsonFields
		wantName    string
		wantRoles   string // joined with |
		wantRefused bool
	}{
		{"roles", jsonFields{"ClientID": "a", "client_id": "b"}, "a", "", false},
		{"roles", jsonFields{"client_id": "b"}, "alice", "", false},
		{"roles", jsonFields{"client_id": "b", "sub": nil}, "b", "", false},
		{"roles", jsonFields{"ClientID": json.RawMessage("null")}, "alice", "", false},
		{"roles", jsonFields{"roles": ""}, "alice", "", false},
		{"roles", jsonFields{"roles": []string{"with blank", "b"}}, "alice", "with blank|b", false},
		{"roles", jsonFields{"roles": []string{}}, "alice", "", false},
		{"roles", jsonFields{"roles": []any{"a", 1}}, "", "", true},
		{"roles", jsonFields{"roles": 1}, "", "", true},
		{"roles", jsonFields{"roles": "a\nb"}, "", "", true},
		{"roles", jsonFields{"roles": []string{""}}, "", "", true},
		{"roles", jsonFields{"roles": strings.Split(strings.Repeat("r", 257), "")}, "", "", true},
		{"", jsonFields{"": []string{"a"}, "roles": []string{"b"}}, "alice", "", false},
		{"realm_access.roles", jsonFields{"realm_access": jsonFields{"roles": []string{"a"}}}, "alice", "a", false},
		{"https://x.example/roles", jsonFields{"https://x.example/roles": []string{"a"}}, "alice", "a", false},
	} {
		cfg.JWT.RolesClaim = tt.rolesClaim
		s := mustNewService(t, cfg, c)
		i, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, tt.payload)})
		if (err != nil) != tt.wantRefused || i.Name != tt.wantName || strings.Join(i.Roles, "|") != tt.wantRoles {
			t.Errorf("%s of %v: got %q, %v, %v (%s), want %q, %q", tt.rolesClaim, tt.payload, i.Name, i.Roles, err, refusalReason(err), tt.wantName, tt.wantRoles)
		}
	}
}

// TestRefusalDoesNotLeakToken checks that neither the error nor its Reason contains client input.
func TestRefusalDoesNotLeakToken(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	const canary = "canary7f3a"
	for _, text := range []string{
		canary, canary + "." + canary + "." + canary,
		signToken(t, c.Now(), signersByAlgorithm()["HS256"], jsonFields{"kid": canary}, jsonFields{"sub": canary + "\n"}),
		signToken(t, c.Now(), signersByAlgorithm()["HS256"], jsonFields{"alg": canary}, nil),
		signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"exp": canary}),
		signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"iss": canary}),
	} {
		_, err := s.Authenticate(t.Context(), auth.Credentials{Passcode: text})
		if err == nil || strings.Contains(fmt.Sprintf("%+v %#v %s", err, err, refusalReason(err)), canary) {
			t.Errorf("got %+v (%s)", err, refusalReason(err))
		}
	}
}

func TestRefresh(t *testing.T) {
	t.Parallel()
	c := newFakeClock()
	s := mustNewService(t, jwtConfig(t), c)
	currentIdentity := requireAccepted(t, s, signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"roles": "old"}))
	c.advance(30 * time.Minute)
	refreshedIdentity, err := s.Refresh(t.Context(), currentIdentity, signToken(t, c.Now(), signersByAlgorithm()["RS256"], nil, jsonFields{"roles": "new"}))
	if err != nil || !refreshedIdentity.Expires.After(currentIdentity.Expires) || strings.Join(refreshedIdentity.Roles, " ") != "new" {
		t.Errorf("got %+v, %v", refreshedIdentity, err)
	}
	for name, text := range map[string]string{
		"of another identity": signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"sub": "bob"}),
		"different case":      signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"sub": "Alice"}),
		"expired":             signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, jsonFields{"exp": c.Now().Add(-time.Minute).Unix()}),
		"none":                "",
	} {
		if _, err := s.Refresh(t.Context(), currentIdentity, text); err == nil || err.Error() != auth.AuthFailedText {
			t.Errorf("%s: got %v", name, err)
		}
	}
	noAuthService, err := auth.New(auth.Config{Auth: config.Auth{Mode: auth.ModeNone}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := noAuthService.Refresh(t.Context(), auth.Identity{Name: "alice"}, signToken(t, c.Now(), signersByAlgorithm()["HS256"], nil, nil)); err == nil {
		t.Error("without tokens: got no refusal")
	}
}
