package auth_test

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/auth"
)

func TestOperators(t *testing.T) {
	t.Parallel()
	readTokenEntry, operateTokenEntry := "ann:"+bcryptHash(t, "one")+":read", "ben:"+bcryptHash(t, "two:three")+":operate"
	o, err := auth.NewOperators([]string{readTokenEntry, operateTokenEntry})
	if err != nil {
		t.Fatal(err)
	}
	for token, want := range map[string]string{
		"one": "ann read", "ann:one": "ann read", "two:three": "ben operate", "ben:two:three": "ben operate",
		"": "", "ann": "", "ann:": "", "ben:one": "", "ann:two:three": "", "two": "", "eve:one": "", "ann:one:read": "",
	} {
		// Authenticate twice, so that the second round is answered from the login cache.
		for range 2 {
			name, role, err := o.Authenticate(t.Context(), token, netip.Addr{})
			if got := strings.TrimSpace(name + " " + role); got != want || (err == nil) != (want != "") {
				t.Errorf("%q: got %q, %v, want %q", token, got, err, want)
			}
		}
	}
	for _, bad := range [][]string{
		{"ann"}, {"ann:secret:read"}, {strings.TrimSuffix(readTokenEntry, ":read")}, {readTokenEntry + ",operate"}, {readTokenEntry, readTokenEntry}, {strings.TrimSuffix(readTokenEntry, "read") + "write"}, {":" + bcryptHash(t, "x") + ":read"},
	} {
		if err := auth.CheckOperators(bad); err == nil || strings.Contains(err.Error(), "$2a$") {
			t.Errorf("%q: got %v", bad, err)
		}
	}
}
