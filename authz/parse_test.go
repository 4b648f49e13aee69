package authz_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// TestPolicyErrors checks the message for each kind of policy error, and that the previous policy stays active.
func TestPolicyErrors(t *testing.T) {
	const validPolicy = "p, alice, events, a, read, allow\n"
	longName := strings.Repeat("x", 257)
	a := newAuthorizer(t, validPolicy)
	s := newSession(t, a, "alice")
	for _, tt := range []struct{ name, policy, want string }{
		{"empty", "", "policy.csv: the policy has no rules, so it would deny all access"},
		{"only comments", "# nothing\n\n  # here\n", "policy.csv: the policy has no rules, so it would deny all access"},
		{"only roles", "g, alice, role:a\n", "policy.csv: the policy has no rules, so it would deny all access"},
		{"short line", validPolicy + "p, bob, events, a, read", "policy.csv:2: a rule must have 6 fields, because line 1 has an effect; add allow or deny"},
		{"shortest line", validPolicy + "p", "policy.csv:2: a rule must have 6 fields (p, subject, resource, channel, action, effect), got 1"},
		{"long line", validPolicy + "p, bob, events, a, read, allow, x", "policy.csv:2: a rule must have 6 fields (p, subject, resource, channel, action, effect), got 7"},
		{"regular expression for all", "p, eve, *, .*, *, deny", `policy.csv:1: channel ".*" is a regular expression; use > to match all channels`},
		{"unknown kind", validPolicy + "p2, bob, events, a, read, allow", `policy.csv:2: unknown line type "p2"; use p for a rule, g for a role assignment, or # for a title, a comment or a header row other than type, subject, resource, channel, action, effect`},
		{"bad CSV", validPolicy + `p, "bob, events, a, read, allow`, `policy.csv:2: invalid CSV: extraneous or missing " in quoted-field in column 32`},
		{"quote inside", validPolicy + `p, b"ob, events, a, read, allow`, `policy.csv:2: invalid CSV: bare " in non-quoted-field in column 5`},
		{"invalid UTF-8", validPolicy + "p, b\xff, events, a, read, allow", "policy.csv:2: is not valid UTF-8; save the file as UTF-8"},
		{"control character", validPolicy + "p, b\x00b, events, a, read, allow", `policy.csv:2: subject "b\x00b" contains a control character`},
		{"no subject", validPolicy + "p, , events, a, read, allow", `policy.csv:2: subject "" is empty`},
		{"long subject", validPolicy + "p, " + longName + ", events, a, read, allow", `policy.csv:2: subject "` + longName[:64] + `"... is too long (257 bytes, the limit is 256)`},
		{"role without name", validPolicy + "p, role:, events, a, read, allow", `policy.csv:2: subject "role:" has an empty role name`},
		{"unknown resource", validPolicy + "p, bob, topic, a, read, allow", `policy.csv:2: resource "topic" is not one of events, events_store, queues, commands, queries, user, * (did you mean events?)`},
		{"no resource", validPolicy + "p, bob, , a, read, allow", `policy.csv:2: resource "" is not one of events, events_store, queues, commands, queries, user, *`},
		{"reply", validPolicy + "p, bob, reply, a, read, allow", `policy.csv:2: resource "reply" is not one of events, events_store, queues, commands, queries, user, * (reply and temporary destinations need no permission)`},
		{"unknown action", validPolicy + "p, bob, events, a, publish, allow", `policy.csv:2: action "publish" is not one of read, write, * (did you mean write?)`},
		{"unknown effect", validPolicy + "p, bob, events, a, read, alow", `policy.csv:2: effect "alow" is not one of allow, deny`},
		{"no channel", validPolicy + "p, bob, events, , read, deny", `policy.csv:2: the channel is empty; use > to match all channels`},
		{"empty token", validPolicy + "p, bob, events, a..b, read, deny", `policy.csv:2: channel "a..b" contains an empty token (a leading, trailing or double dot); write %00 to match an empty token`},
		{"wildcard inside a token", validPolicy + "p, bob, events, a.b*, read, deny", `policy.csv:2: channel "a.b*" contains a wildcard inside a token; * and > must be whole tokens`},
		{"> in the middle", validPolicy + "p, bob, events, a.>.b, read, deny", `policy.csv:2: channel "a.>.b" contains > before the last token`},
		{"other wildcards", validPolicy + "p, bob, events, a.#, read, deny", `policy.csv:2: channel "a.#" contains #; use > to match all remaining tokens`},
		{"destination", validPolicy + "p, bob, events, /topic/a, read, deny", `policy.csv:2: channel "/topic/a" contains a slash; omit the prefix and use dots, for example orders.eu for /topic/orders/eu, or write %2F for a slash in a NATS subject`},
		{"space at the end of a token", validPolicy + "p, bob, events, a .b, read, deny", `policy.csv:2: channel "a .b" contains a token that starts or ends with a space`},
		{"quoted control character", validPolicy + "p, bob, events, \"a\tb\", read, deny", `policy.csv:2: channel "a\tb" contains the control character U+0009`},
		{"comma", validPolicy + `p, bob, events, "a,b", read, deny`, `policy.csv:2: channel "a,b" contains ',', which is not allowed in a destination; write %2C to match it in a NATS subject`},
		{"placeholder in a token", validPolicy + "p, bob, events, a.u-{sub}, read, deny", `policy.csv:2: channel "a.u-{sub}" contains a placeholder inside a token; it must be a whole token`},
		{"claim in a token", validPolicy + "p, bob, events, {claim:a}{claim:b}, read, deny", `policy.csv:2: channel "{claim:a}{claim:b}" contains a placeholder inside a token; it must be a whole token`},
		{"claim without a name", validPolicy + "p, bob, events, a.{claim:}, read, deny", `policy.csv:2: channel "a.{claim:}" contains a placeholder without the name of a claim`},
		{"role as identity", validPolicy + "p, literal(role:a), events, a, read, deny", `policy.csv:2: subject "literal(role:a)" is not a valid identity; write a role as role:literal(name)`},
		{"columns in another order", "type,subject,resource,action,channel,effect\n" + validPolicy, `policy.csv:1: unknown line type "type"; use p for a rule, g for a role assignment, or # for a title, a comment or a header row other than type, subject, resource, channel, action, effect`},
		{"rule hidden in a comment", validPolicy + "# a\u2028p, bob, events, a, read, deny", "policy.csv:2: contains an unusual line separator; replace it with an ordinary line end"},
		{"one cell", validPolicy + `"p, bob, events, a, read, deny"`, "policy.csv:2: the whole line is one field; remove the quotes around it, or give each field its own cell"},
		{"overlong line", validPolicy + strings.Repeat("p,", 40_000), "policy.csv:2: is too long (80000 bytes, the limit is 65536)"},
		{"many tokens", validPolicy + "p, bob, events, " + strings.Repeat("a.", 32) + "a, read, deny", `policy.csv:2: channel "` + strings.Repeat("a.", 32) + `"... has more than 32 tokens`},
		{"long channel", validPolicy + "p, bob, events, " + strings.Repeat("a", 513) + ", read, deny", `policy.csv:2: channel "` + strings.Repeat("a", 64) + `"... is too long (513 bytes, the limit is 512)`},
		{"short role line", validPolicy + "g, bob", "policy.csv:2: a role assignment must have 3 fields (g, member, role), got 2"},
		{"bad role", validPolicy + "g, bob, admin", `policy.csv:2: role "admin" must start with role:`},
		{"nameless role", validPolicy + "g, bob, role:", `policy.csv:2: role "role:" has an empty role name`},
		{"role for all subjects", validPolicy + "g, *, role:a", "policy.csv:2: cannot assign a role to *; write rules for the subject * instead"},
		{"role inherits itself", validPolicy + "g, role:a, role:a", "policy.csv:2: role assignments form a cycle: role:a > role:a"},
		{"role cycle", validPolicy + "g, role:a, role:b\ng, x, role:a\ng, role:b, role:c\ng, role:c, role:a", "policy.csv:5: role assignments form a cycle: role:a > role:b > role:c > role:a"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			statusBefore := a.Status()
			err := a.Load("policy.csv", []byte(tt.policy))
			var policyErr *authz.PolicyError
			if !errors.As(err, &policyErr) || err.Error() != tt.want {
				t.Errorf("got %v, want %s", err, tt.want)
			}
			st := a.Status()
			if st.PolicyEpoch != statusBefore.PolicyEpoch || st.RuleCount != 1 || !errors.Is(st.Err, err) || st.FailedAt.IsZero() || st.FailedLoadCount != statusBefore.FailedLoadCount+1 {
				t.Errorf("got status %+v, want the previous policy and the load error", st)
			}
			if !s.Allowed(authz.Read, "events", "a") || s.Allowed(authz.Write, "events", "a") {
				t.Error("the previous policy is no longer active")
			}
		})
	}
	mustLoad(t, a, validPolicy)
	if st := a.Status(); st.PolicyEpoch != 2 || st.Err != nil || !st.FailedAt.IsZero() {
		t.Errorf("got status %+v after a valid policy, want epoch 2 and no error", st)
	}
}

// TestAllErrorsAreReported checks that Load reports all errors of a policy at once, up to the limit.
func TestAllErrorsAreReported(t *testing.T) {
	a := newAuthorizer(t, "p, *, *, >, *, allow")
	err := a.Load("p.csv", []byte("# head\np, a, topics, a*, send, no\n\nx\np, a, events, a, read, allow\ng, role:b, role:b\ng, c\n"))
	want := []int{2, 2, 2, 2, 4, 6, 7}
	var policyErr *authz.PolicyError
	if !errors.As(err, &policyErr) || policyErr.Origin != "p.csv" {
		t.Fatalf("got %v, want a *PolicyError of p.csv", err)
	}
	var got []int
	for _, f := range policyErr.Errors {
		got = append(got, f.Line)
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got errors in lines %v, want %v: %v", got, want, err)
	}

	err = a.Load("p.csv", []byte("p, *, *, >, *, allow\n"+strings.Repeat("x\n", 100_000)))
	if !errors.As(err, &policyErr) || len(policyErr.Errors) != 101 || policyErr.Errors[100].Text != "and more errors" {
		t.Errorf("got %d errors, want 100 and a mention of the others", len(policyErr.Errors))
	}
}

// TestPolicyFormatting checks that equivalent CSV spellings of a policy give the same decisions.
func TestPolicyFormatting(t *testing.T) {
	for name, policy := range map[string]string{
		"plain":          "p,alice,events,a,read,allow",
		"spaces":         "  p ,\talice ,  events  , a , read , allow  ",
		"line ends":      "\r\np, alice, events, a, read, allow\r\n\r\n",
		"quotes":         `"p", "alice", "events", "a", "read", "allow"`,
		"comments":       "# p, bob, events, >, read, allow\n   # x\np, alice, events, a, read, allow",
		"twice":          "p, alice, events, a, read, allow\np, alice, events, a, read, allow",
		"no end of line": "g, bob, role:x\np, alice, events, a, read, allow",
	} {
		a := newAuthorizer(t, policy)
		if !newSession(t, a, "alice").Allowed(authz.Read, "events", "a") || newSession(t, a, "bob").Allowed(authz.Read, "events", "a") {
			t.Errorf("%s: got wrong decisions, want only alice to be allowed", name)
		}
	}
	quotedNameAuthorizer := newAuthorizer(t, `p, "doe, john ""j""", events, a, read, allow`)
	if !newSession(t, quotedNameAuthorizer, `doe, john "j"`).Allowed(authz.Read, "events", "a") {
		t.Error("quoted identity: got denied, want allowed")
	}
}

// TestModelErrors checks that New rejects invalid and unsupported Casbin models.
func TestModelErrors(t *testing.T) {
	editDefaultModel := func(old, replacement string) string { return strings.Replace(authz.DefaultModel, old, replacement, 1) }
	for _, tt := range []struct{ name, model, want string }{
		{"no model", "# nothing", "missing required sections"},
		{"too long", authz.DefaultModel + strings.Repeat("#\n", 40_000), "the limit is 65536"},
		{"not a model", "p, alice, events, a, read, allow", "parse the content error"},
		{"other request", editDefaultModel("r = sub, res, chan, act", "r = sub, obj, act"), "request_definition: must be"},
		{"other rule", editDefaultModel("act, eft", "act"), "policy_definition: must be"},
		{"roles with domains", editDefaultModel("g = _, _", "g = _, _, _"), "role_definition: must be"},
		{"two kinds of roles", editDefaultModel("g = _, _", "g = _, _\ng2 = _, _"), "g g2: only the definitions r, p, g, e and m"},
		{"bad effect", editDefaultModel("e = some", "e = any"), "policy_effect: is not supported"},
		{"no channels", editDefaultModel(" && chanMatch(r.chan, p.chan, r.sub)", ""), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"other channels", editDefaultModel("chanMatch(r.chan, p.chan, r.sub)", "keyMatch(r.chan, p.chan)"), "matchers: function keyMatch is not supported"},
		{"arguments swapped", editDefaultModel("chanMatch(r.chan, p.chan, r.sub)", "chanMatch(p.chan, r.chan, r.sub)"), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"chanMatch bypassed by ||", editDefaultModel("m = ", `m = r.sub == "root" || `), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"chanMatch bypassed in parentheses", editDefaultModel("chanMatch(r.chan, p.chan, r.sub)", `(chanMatch(r.chan, p.chan, r.sub) || r.sub == "root")`), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"conditional operator", editDefaultModel("chanMatch(r.chan, p.chan, r.sub)", `chanMatch(r.chan, p.chan, r.sub) ? true : true`), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"chanMatch negated", editDefaultModel("chanMatch", "!chanMatch"), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"chanMatch in a string", editDefaultModel("chanMatch(r.chan, p.chan, r.sub)", `r.sub != " && chanMatch(r.chan, p.chan, r.sub) && "`), "chanMatch(r.chan, p.chan, r.sub) must be"},
		{"regular expression", editDefaultModel("p.res == r.res", "p.res =~ r.res"), "regular expressions are not supported"},
		{"regexMatch", editDefaultModel("p.res == r.res", "regexMatch(r.res, p.res)"), "matchers: function regexMatch is not supported"},
		{"eval", editDefaultModel("p.res == r.res", "eval(p.res)"), "matchers: function eval is not supported"},
		{"g without roles", editDefaultModel("[role_definition]\ng = _, _\n", ""), "matchers: function g is not supported"},
		{"g with one name", editDefaultModel("g(r.sub, p.sub)", "g(r.sub)"), "g requires 2 arguments"},
		{"unknown name", editDefaultModel("p.res == r.res", "p.resource == r.res"), "p_resource"},
		{"not a condition", editDefaultModel("p.res == r.res", "p.res + r.res"), ""},
		{"broken matcher", editDefaultModel("(p.res == ", "((p.res == "), ""},
		{"subjectPriority", editDefaultModel("some(where (p.eft == allow)) && !some(where (p.eft == deny))", "subjectPriority(p.eft) || deny"), "subjectPriority cannot rank"},
	} {
		a, err := authz.New(authz.Config{Model: tt.model})
		if a != nil || err == nil || !strings.HasPrefix(err.Error(), "reading the model: ") || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, %v, want no authorizer and %q", tt.name, a, err, tt.want)
		}
	}
}
