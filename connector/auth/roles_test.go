package auth_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// expectRoles logs in with a token that has the given JSON members. want is the quoted list of roles, or a part of the
// reason for the refusal.
func expectRoles(t *testing.T, rolesClaim, spacesInRoles, members, want string) {
	t.Helper()
	c := newFakeClock()
	cfg := tokens.HMACConfig()
	cfg.JWT.RolesClaim = rolesClaim
	cfg.JWT.SpacesInRoles = spacesInRoles
	payload := fmt.Sprintf(`{"sub":"alice","iss":%q,"aud":%q,"exp":%d,%s}`,
		tokens.Issuer, tokens.Audience, c.Now().Unix()+60, members)
	if !json.Valid([]byte(payload)) {
		t.Fatalf("invalid JSON: %s", payload)
	}
	token := tokens.SignRaw(t, signersByAlgorithm()["HS256"], `{"alg":"HS256"}`, payload)
	identity, err := mustNewService(t, cfg, c).Authenticate(t.Context(), auth.Credentials{Passcode: token})
	got := fmt.Sprintf("%q", identity.Roles)
	if err != nil {
		got = refusalReason(err)
	}
	if !strings.Contains(got, want) || auth.IsUnavailable(err) {
		t.Errorf("%s in %.200s: got %s, want %s", rolesClaim, members, got, want)
	}
}

func TestRolesAreCompleteOrRefused(t *testing.T) {
	t.Parallel()
	const overage = `"_claim_names":{"groups":"src1"}`
	for _, tt := range []struct{ claim, members, want string }{
		{"groups", overage, "is incomplete"},
		{"groups", overage + `,"groups":["a"]`, "is incomplete"},
		{"groups", `"hasgroups":true`, "is incomplete"},
		{"groups", `"hasgroups":"true","groups":[]`, "is incomplete"},
		{"groups", `"hasgroups":false`, "[]"},
		{"groups", `"_claim_names":{"address":"src1"},"groups":["a"]`, `["a"]`},
		{"roles", overage, "is incomplete"},
		{"roles", overage + `,"roles":["a"]`, `["a"]`},
		{"", overage, "[]"},
		{"realm.roles", `"_claim_names":{"realm":"src1"},"realm":{"roles":["a"]}`, "is incomplete"},
		{"upstream.groups", `"upstream":{` + overage + `}`, "is incomplete"},
		{"upstream.groups", `"upstream":{"hasgroups":true}`, "is incomplete"},

		{"access.shop.example.com.roles", `"access":{"shop":{"roles":["b"]},"shop.example.com":{"roles":["a"]}}`, `["a"]`},
		{"https://x.example/app.a.b", `"https://x.example/app":{"a.b":["a"]}`, `["a"]`},
		{"a.b", `"a.b":["a"],"a":{"b":["b"]}`, "is ambiguous"},
		{"a.b.c", `"a":{"b.c":[],"b":{"c":["b"]}}`, "is ambiguous"},
		{"a.b", `"a.b":["a"],"a":{"b":["a"]}`, `["a"]`},
		{"a.b", `"a.b":null,"a":{"b":["b"]}`, `["b"]`},
		{"a.b", `"a.b":["a"],"a":"text"`, `["a"]`},
		{"a.b", `"a":{}`, "[]"},
		{"a.b", `"a":null`, "[]"},
		{"a.b", `"a":[{"b":"a"}]`, "is not a JSON object"},
		{"a.b.c", `"a":{"b":"{\"c\":[\"a\"]}"}`, "is not a JSON object"},
		{"a.b", `"a":{"b":["a"],"b":[]}`, "duplicate JSON field"},
		{"roles", `"name":"cut \ud83d","roles":["a"]`, `["a"]`},
		// This path has 2^200 readings.
		{strings.Repeat("a.", 200) + "a", strings.Repeat(`"a":{`, 200) + `"a":"deep"` + strings.Repeat("}", 200), `["deep"]`},
	} {
		expectRoles(t, tt.claim, "refuse", tt.members, tt.want)
	}
}

func TestSpacesInRoles(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ claim, setting, value, want string }{
		{"groups", "refuse", `"Printer Admins"`, "auth.jwt.spaces_in_roles"},
		{"groups", "keep", `"Printer Admins"`, `["Printer Admins"]`},
		{"groups", "split", `"Printer  Admins"`, `["Printer" "Admins"]`},
		{"groups", "split", `["Printer Admins"]`, `["Printer Admins"]`},
		{"groups", "refuse", `"CN=Admins,DC=example"`, `["CN=Admins,DC=example"]`},
		{"groups", "keep", `""`, "[]"},
		{"scope", "refuse", `"read write"`, `["read" "write"]`},
		{"scp", "keep", `"read write"`, `["read" "write"]`},
	} {
		expectRoles(t, tt.claim, tt.setting, fmt.Sprintf("%q:%s", tt.claim, tt.value), tt.want)
	}
}
