package auth_test

import (
	"context"
	"net/netip"
	"strings"
	"testing"
	"time"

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

// TestAcceptedAdminTokenDoesNotWait checks that a token that has been accepted once needs no further bcrypt comparison,
// not even with the hashes of the other operators.
func TestAcceptedAdminTokenDoesNotWait(t *testing.T) {
	t.Parallel()
	o, err := auth.NewOperators([]string{"ann:" + bcryptHash(t, "one") + ":read", "ben:" + bcryptHash(t, "two") + ":operate"})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := o.Authenticate(t.Context(), "two", auth.LoopbackAddr); err != nil {
		t.Fatal(err)
	}
	o.BlockPasswordChecks()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if name, _, err := o.Authenticate(ctx, "two", auth.LoopbackAddr); name != "ben" || ctx.Err() != nil {
		t.Errorf("got %q, %v, and the context error %v", name, err, ctx.Err())
	}
}

// TestGuessesAtAcceptedAdminTokenAreThrottled guesses without waiting for the responses. The right guess must then not
// be recognizable by an immediate response, while an operator at another address is not delayed.
func TestGuessesAtAcceptedAdminTokenAreThrottled(t *testing.T) {
	t.Parallel()
	o, err := auth.NewOperators([]string{"ann:" + bcryptHash(t, "one") + ":read"})
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := o.Authenticate(t.Context(), "one", auth.LoopbackAddr); err != nil {
		t.Fatal(err)
	}
	o.FreezeThrottleClock()
	o.BlockPasswordChecks()
	hungUp, hangUp := context.WithCancel(t.Context())
	hangUp()
	guesser := netip.MustParseAddr("192.0.2.1")
	for _, guess := range []string{"1", "2", "3", "4", "5", "6", "one"} {
		if _, _, err := o.Authenticate(hungUp, guess, guesser); err == nil {
			t.Errorf("the guess %q was accepted without waiting", guess)
		}
	}
	if _, _, err := o.Authenticate(hungUp, "one", auth.LoopbackAddr); err != nil {
		t.Errorf("another address: %v", err)
	}
}
