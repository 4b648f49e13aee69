package authz_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// FuzzPolicy loads arbitrary text as a policy. The text must either be accepted or be rejected with well-formed errors.
// In both cases, Allowed and Explain must then reach the same decision.
func FuzzPolicy(f *testing.F) {
	for _, seed := range []string{"", explainPolicy, "p, alice, events, a, read, allow", "g, a, role:b\ng, role:b, role:b", "p,\"a\n\",x", "\ufeffp, *, *, >, *, deny", "p, *, events, {sub}.>, *, deny"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, policy string) {
		a, err := authz.New(authz.Config{})
		if err != nil {
			t.Fatal(err)
		}
		err = a.Load("policy.csv", []byte(policy))
		var policyErr *authz.PolicyError
		switch {
		case err == nil:
			if st := a.Status(); st.RuleCount == 0 || st.Err != nil {
				t.Errorf("got %+v, want rules", st)
			}
		case !errors.As(err, &policyErr) || len(policyErr.Errors) == 0:
			t.Errorf("got %v, want a *PolicyError that lists errors", err)
		default:
			for i, lineErr := range policyErr.Errors {
				if lineErr.Text == "" || strings.ContainsAny(lineErr.Text, "\r\n\x00") || i > 0 && i < 100 && lineErr.Line < policyErr.Errors[i-1].Line {
					t.Errorf("got error %+v, want a line of text, in order", lineErr)
				}
			}
		}
		for _, identity := range []string{"alice", "a.b", ""} {
			s, err := a.NewSession(identity, []string{"b"}, nil)
			if err != nil {
				continue
			}
			for _, channel := range []string{"a", "alice.x", "a.*", ">"} {
				explanation := s.Explain(authz.Read, "events", channel)
				if got := s.Allowed(authz.Read, "events", channel); got != explanation.Allowed || got && policyErr != nil {
					t.Errorf("%s by %q: got %t, explained %+v", channel, identity, got, explanation)
				}
			}
		}
	})
}

// FuzzChannels checks whether a rule matches a channel, and compares the result with a simple reference implementation.
func FuzzChannels(f *testing.F) {
	f.Add("a.*.>", "a.b.c", "alice")
	f.Add("{sub}.*", "alice.>", "alice")
	f.Add("{sub}", "*", "a.b")
	a, err := authz.New(authz.Config{})
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, pattern, channel, identity string) {
		if strings.ContainsAny(pattern, "\",\r\n") || strings.TrimSpace(pattern) != pattern || authz.CheckChannel(authz.Read, channel) != nil {
			return
		}
		if lower := strings.ToLower(pattern); strings.Contains(lower, "literal(") || strings.Count(lower, "{") > strings.Count(pattern, "{sub}") {
			return // The reference implementation knows only {sub}.
		}
		if a.Load("p", []byte("p, *, events, "+pattern+", read, allow\n")) != nil {
			return
		}
		s, err := a.NewSession(identity, nil, nil)
		if err != nil {
			return
		}
		patternTokens, channelTokens := strings.Split(pattern, "."), strings.Split(channel, ".")
		if identity == "" || identity == "dlq" || identity == "Consumer" || identity == "stomp" || pattern[0] == '@' || channel[0] == '@' {
			return // The reference implementation does not know anonymous clients, reserved tokens and virtual hosts.
		}
		for i := range patternTokens {
			if patternTokens[i] == "{sub}" {
				patternTokens[i] = authz.IdentityToken(identity)
			}
		}
		if got, want := s.Allowed(authz.Read, "events", channel), tokensCover(patternTokens, channelTokens); got != want {
			t.Errorf("allow %s: %s by %q: got %t, want %t", pattern, channel, identity, got, want)
		}
		if pattern == "*" {
			return // It is invalid in a deny rule.
		}
		if err := a.Load("p", []byte("p, *, events, >, read, allow\np, *, events, "+pattern+", read, deny\n")); err != nil {
			t.Fatal(err)
		}
		if got, want := s.Allowed(authz.Read, "events", channel), !tokensOverlap(patternTokens, channelTokens); got != want {
			t.Errorf("deny %s: %s by %q: got %t, want %t", pattern, channel, identity, got, want)
		}
	})
}
