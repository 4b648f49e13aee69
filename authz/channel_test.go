package authz_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// TestChannelMatching checks which channels a single rule matches for the identity alice. Each case tests the rule
// twice:
//   - As an allow rule, it must allow only the channels listed in coveredChannels.
//   - As a deny rule, it must deny the channels listed in overlappingChannels, but not those in disjointChannels.
//
// In particular, a rule for "a" does not match "a.b", and the tokens after a "*" must still match.
// Regression test for apache/casbin#199 and argoproj/argo-cd#3966.
func TestChannelMatching(t *testing.T) {
	for _, tt := range []struct{ ruleChannel, coveredChannels, overlappingChannels, disjointChannels string }{
		{"a", "a", "a * >", "b a.a A aa a.> *.> a.*"},
		{"a.b", "a.b", "a.b a.* *.b *.* a.> *.> >", "a b a.c b.b a.b.c a.b.> a.*.c * *.a"},
		{"*", "a *", "a * >", "a.b *.* a.> *.>"},
		{"a.*", "a.b a.*", "a.b a.* *.b *.* a.> *.> >", "a b.c a.b.c a.b.> * *.b.c"},
		{"a.*.c", "a.b.c a.*.c", "a.b.c a.*.c a.b.* a.> a.b.> > *.*.* *.> a.*.>", "a.b.d a.c a.b.c.d a.*.d a.b.c.>"},
		{">", "a a.b * *.b a.* a.> >", "a a.b * *.b a.* a.> >", ""},
		{"a.>", "a.b a.b.c a.* a.> a.b.> a.*.c", "a.b a.b.c a.* a.> a.b.> a.*.c *.b *.> > *.*", "a b b.c b.> *"},
		{"*.>", "a.b a.b.c *.* *.> a.>", "a.b a.b.c *.* *.> a.> >", "a *"},
		{"a.*.>", "a.b.c a.b.> a.*.c a.*.> a.b.c.d", "a.b.c a.b.> a.*.c a.*.> a.> > *.b.* *.>", "a.b a.* *.*"},
		{"user.{sub}", "user.alice", "user.alice user.* user.> > *.alice *.*", "user.bob user.alice.x user.{sub} alice.user"},
		{"{sub}.>", "alice.x alice.x.y alice.>", "alice.x alice.x.y alice.> *.x > *.>", "bob.x alice"},
		{"{sub}", "alice", "alice * >", "bob {sub}"},
	} {
		allowSession := newSession(t, newAuthorizer(t, "p, alice, events, "+tt.ruleChannel+", read, allow"), "alice")
		// A lone * is invalid in a deny rule, so that case has only the allow rule.
		hasDenyRule := tt.ruleChannel != "*"
		denyPolicy := "p, alice, events, >, read, allow\n"
		if hasDenyRule {
			denyPolicy += "p, alice, events, " + tt.ruleChannel + ", read, deny"
		}
		denySession := newSession(t, newAuthorizer(t, denyPolicy), "alice")
		checkChannels := func(channels string, wantCovers func(string) bool, wantOverlap bool) {
			for channel := range strings.FieldsSeq(channels) {
				if got, want := allowSession.Allowed(authz.Read, "events", channel), wantCovers(channel); got != want {
					t.Errorf("allow %s: %s: got %t, want %t", tt.ruleChannel, channel, got, want)
				}
				if got := denySession.Allowed(authz.Read, "events", channel); hasDenyRule && got != !wantOverlap {
					t.Errorf("deny %s: %s: got %t, want %t", tt.ruleChannel, channel, got, !wantOverlap)
				}
			}
		}
		covers := strings.Fields(tt.coveredChannels)
		isCovered := func(channel string) bool {
			for _, c := range covers {
				if c == channel {
					return true
				}
			}
			return false
		}
		checkChannels(tt.coveredChannels, isCovered, true)
		checkChannels(tt.overlappingChannels, isCovered, true)
		checkChannels(tt.disjointChannels, func(string) bool { return false }, false)
	}
}

// TestInvalidChannelIsDenied checks that malformed channels, which package router never returns, are denied.
func TestInvalidChannelIsDenied(t *testing.T) {
	s := newSession(t, newAuthorizer(t, "p, *, *, >, *, allow"), "alice")
	for _, channel := range []string{
		"", ".", "a.", ".a", "a..b", "a/b", "/topic/a", "a .b", " a", "a ", "a\x00", "\x00a", "a\n", ">.a", "a*", "a.b>", "\xff",
		strings.Repeat("a", 513), strings.Repeat("a.", 32) + "a",
	} {
		if s.Allowed(authz.Write, "events", channel) {
			t.Errorf("%q: got allowed, want denied", channel)
		}
	}
	for _, channel := range []string{"a", strings.Repeat("a", 512), strings.Repeat("a.", 31) + "a", "größe.#1", "a b", ">", "*.*"} {
		if !s.Allowed(authz.Read, "events", channel) {
			t.Errorf("%q: got denied, want allowed", channel)
		}
	}
}

// TestResources checks that a rule applies to its own resource and action and to no other.
func TestResources(t *testing.T) {
	for _, resource := range authz.Resources() {
		for _, action := range []authz.Action{authz.Read, authz.Write} {
			s := newSession(t, newAuthorizer(t, fmt.Sprintf("p, alice, %s, a, %v, allow", resource, action)), "alice")
			for _, r := range append(authz.Resources(), "reply", "*", "", "Events") {
				for _, act := range []authz.Action{authz.Read, authz.Write, 0, 3} {
					if got, want := s.Allowed(act, r, "a"), r == resource && act == action; got != want {
						t.Errorf("%v on %s under a rule for %v on %s: got %t, want %t", act, r, action, resource, got, want)
					}
				}
			}
		}
	}
}
