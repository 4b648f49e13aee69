package authz_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

func newCustomAuthorizer(t *testing.T, old, replacement string) *authz.Authorizer {
	t.Helper()
	a, err := authz.New(authz.Config{Model: strings.Replace(authz.DefaultModel, old, replacement, 1)})
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// TestRoleWithoutPrefix checks that a name without role: stands for the role in deny rules, and only there.
func TestRoleWithoutPrefix(t *testing.T) {
	const allowAll = "p, *, queues, >, *, allow\n"
	for name, edit := range modelVariants {
		a, err := authz.New(authz.Config{Model: edit(authz.DefaultModel)})
		if err != nil {
			t.Fatal(err)
		}
		policies := []string{"p, agency, queues, pay, *, deny\n", "p, jörg, queues, pay, *, deny\n"}
		if name != "no roles" {
			policies = append(policies,
				"p, role:temps, queues, pay, *, deny\ng, agency, role:temps\n",
				"p, role:temps, queues, pay, *, deny\ng, role:outside, role:temps\ng, agency, role:outside\n",
				"p, temps, queues, pay, *, deny\ng, role:agency, role:temps\n")
		}
		for _, policy := range policies {
			mustLoad(t, a, policy+allowAll)
			for _, identity := range []string{"bob", ""} {
				s := newSession(t, a, identity, "agency", "jo\u0308rg")
				checkAccess(t, s, authz.Read, "denied", "/queue/pay", "/queue/dlq.pay")
				checkAccess(t, s, authz.Read, "allowed", "/queue/news")
				if e := s.Explain(authz.Read, "queues", "pay"); !strings.HasPrefix(e.Reason, "line 1 denies the request, because") {
					t.Errorf("%s, %q: got the reason %q", name, policy, e.Reason)
				}
			}
			checkAccess(t, newSession(t, a, "ann", "staff"), authz.Read, "allowed", "/queue/pay")
		}
	}

	const policy = "p, agency, queues, a, *, allow\np, role:temps, queues, b, *, allow\ng, agency, role:temps\n" +
		"p, agency, queues, x, *, deny\np, role:temps, queues, x, *, deny\n"
	for _, a := range []*authz.Authorizer{
		newAuthorizer(t, policy),
		newCustomAuthorizer(t, `p.sub == "*" ||`, `p.sub == "*" || g(r.sub, "role:temps") ||`),
	} {
		mustLoad(t, a, policy)
		checkAccess(t, newSession(t, a, "bob", "agency"), authz.Read, "denied", "/queue/a", "/queue/b")
		checkAccess(t, newSession(t, a, "agency"), authz.Read, "allowed", "/queue/a", "/queue/b")
	}
}

// TestModelIgnoresDenyRule checks that a deny rule is an error if the model would not apply it.
func TestModelIgnoresDenyRule(t *testing.T) {
	const allowRule = "p, ann, queues, a, read, allow\n"
	for _, tt := range []struct{ old, replacement, ignoredRule string }{
		{" && !some(where (p.eft == deny))", "", "bob, queues, pay, read"},
		{"m = ", `m = p.eft == "allow" && `, "bob, queues, pay, read"},
		{"m = ", "m = r.chan == p.chan && ", "bob, queues, pay, read"},
		{`p.sub == "*" || `, "", "*, queues, pay, read"},
		{"g(r.sub, p.sub)", "r.sub == p.sub", "role:temps, queues, pay, read"},
		{`p.res == "*" || `, "", "bob, *, pay, read"},
		{`p.act == "*" || `, `p.act == "*" && r.act == "read" || `, "bob, queues, pay, *"},
	} {
		a := newCustomAuthorizer(t, tt.old, tt.replacement)
		mustLoad(t, a, allowRule)
		err := a.Load("p.csv", []byte(allowRule+"p, "+tt.ignoredRule+", deny"))
		if !strings.HasPrefix(fmt.Sprint(err), "p.csv:2: the model would ignore this deny rule") {
			t.Errorf("%q for %q: got %v", tt.replacement, tt.old, err)
		}
	}
}

// TestPolicyWithoutEffects checks that rules without an effect allow, and that everything else stays denied.
func TestPolicyWithoutEffects(t *testing.T) {
	const policy = "p, ann, queues, orders, read\np,role:staff,events,news.>,*,\ng, ann, role:staff\n"
	s := newSession(t, newAuthorizer(t, policy), "ann")
	checkAccess(t, s, authz.Read, "allowed", "/queue/orders", "/topic/news.a")
	checkAccess(t, s, authz.Write, "denied", "/queue/orders", "/topic/other")

	err := newCustomAuthorizer(t, "some(where (p.eft == allow)) && ", "").Load("p.csv", []byte(policy))
	if !strings.HasPrefix(fmt.Sprint(err), "p.csv:1: a rule must have 6 fields, because the model allows everything") {
		t.Errorf("with a model that allows by default: got %v", err)
	}
}

// TestUnusedRole checks the assignments of roles that no rule names.
func TestUnusedRole(t *testing.T) {
	const rules = "p, role:temps, queues, pay, *, deny\np, Agency Staff, queues, pay, *, deny\n"
	a := newAuthorizer(t, rules)
	for _, role := range []string{"temps (until May)", "Temps", "temps until May", "temps/May"} {
		if got := fmt.Sprint(a.Load("p.csv", []byte(rules+"g, bob, role:"+role))); !strings.Contains(got, `deny rules of "role:temps" would not apply`) {
			t.Errorf("%s: got %s", role, got)
		}
	}
	for _, lines := range []string{"g, role:agency, role:temps\ng, bob, role:Agency", "g, bob, role:Agency Staff (May)"} {
		if got := fmt.Sprint(a.Load("p.csv", []byte(rules+lines))); !strings.Contains(got, "would not apply") {
			t.Errorf("%q: got %s", lines, got)
		}
	}
	for lines, wantWarnings := range map[string]int{
		"temps": 0, "Agency Staff": 0, "temps (EU)\ng, role:temps (EU), role:temps": 0, "temps-eu": 1, "temp": 1,
	} {
		mustLoad(t, a, rules+"g, bob, role:"+lines)
		if got := a.Status().Warnings; len(got) != wantWarnings {
			t.Errorf("%s: got the warnings %v, want %d", lines, got, wantWarnings)
		}
	}
}
