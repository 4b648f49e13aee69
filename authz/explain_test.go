package authz_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

const explainPolicy = `# The rules that are explained.
p, role:sales, events, orders.>, *, allow
p, *, events, news.*, read, allow
p, alice, queues, jobs, write, allow
p, role:sales, events, orders.secret.>, read, deny
p, *, events, user.{sub}.>, *, allow

p, bob, events, >, *, allow
p, alice, events, orders.eu, read, allow
g, alice, role:sales
`

func TestExplain(t *testing.T) {
	a := newAuthorizer(t, explainPolicy)
	for _, tt := range []struct {
		identity          string
		action            authz.Action
		resource, channel string
		want              string // The decision and its reason, optionally followed by one line for each other rule.
	}{
		{"alice", authz.Read, "events", "orders.eu", `true: line 2 allows the request
3: applies only to the channel news.*
4: applies only to the resource queues
5: applies only to the channel orders.secret.>
6: applies only to the channel user.{sub}.>
8: applies only to bob
9: matches, but line 2 takes precedence`},
		{"alice", authz.Read, "events", "orders.>", `false: line 5 denies the request
2: matches, but line 5 takes precedence
3: applies only to the channel news.*
4: applies only to the resource queues
6: applies only to the channel user.{sub}.>
8: applies only to bob
9: covers only part of orders.>`},
		{"alice", authz.Write, "events", "news.eu", `false: no rule allows the request
2: applies only to the channel orders.>
3: applies only to the action read
4: applies only to the resource queues
5: applies only to the action read
6: applies only to the channel user.{sub}.>
8: applies only to bob
9: applies only to the action read`},
		{"alice", authz.Read, "events", ">", `false: line 5 denies the request
2: covers only part of >
3: covers only part of >
4: applies only to the resource queues
6: covers only part of >
8: applies only to bob
9: covers only part of >`},
		{"", authz.Read, "events", "user.*.a", `false: no rule allows the request
2: applies only to role:sales
3: applies only to the channel news.*
4: applies only to alice
5: applies only to role:sales
6: uses {sub}, which requires an identity
8: applies only to bob
9: applies only to alice`},
		{"alice", authz.Read, "events", "a..b", "false: the channel is not valid"},
		{"alice", authz.Read, "topic", "a", "false: unknown resource or action"},
	} {
		result := newSession(t, a, tt.identity).Explain(tt.action, tt.resource, tt.channel)
		got := fmt.Sprintf("%t: %s", result.Allowed, result.Reason)
		for _, other := range result.OtherRules {
			if strings.Contains(tt.want, "\n") {
				got += fmt.Sprintf("\n%d: %s", other.Line, other.Reason)
			}
		}
		if got != tt.want {
			t.Errorf("%v %s %s by %s: got\n%s\nwant\n%s", tt.action, tt.resource, tt.channel, tt.identity, got, tt.want)
		}
		if want := newSession(t, a, tt.identity).Allowed(tt.action, tt.resource, tt.channel); result.Allowed != want {
			t.Errorf("%s: explained %t, decided %t", tt.channel, result.Allowed, want)
		}
	}
	result := newSession(t, a, "alice", "staff").Explain(authz.Read, "events", "orders.eu")
	if got := strings.Join(result.Subjects, " "); got != "alice role:staff role:sales" || result.Rule.Line != 2 || result.Rule.String() != "p, role:sales, events, orders.>, *, allow" || result.PolicyEpoch != 1 {
		t.Errorf("got %+v, want three subjects and the rule of line 2", result)
	}
}

// TestSwappedRoleArguments uses a custom model that calls the role function as g(p.sub, r.sub), with its arguments
// swapped. It checks that a user then gets only the permissions granted to the user's own name, and none of the user's
// roles.
func TestSwappedRoleArguments(t *testing.T) {
	a, err := authz.New(authz.Config{Model: strings.Replace(authz.DefaultModel, "g(r.sub, p.sub)", "g(p.sub, r.sub)", 1)})
	if err != nil {
		t.Fatal(err)
	}
	mustLoad(t, a, "p, bob, events, a, read, allow\np, alice, events, b, read, allow\np, role:x, events, c, read, allow\ng, alice, role:x")
	s := newSession(t, a, "alice")
	for channel, want := range map[string]bool{"a": false, "b": true, "c": false} {
		if got := s.Allowed(authz.Read, "events", channel); got != want {
			t.Errorf("%s: got %t, want %t", channel, got, want)
		}
	}
}

func TestExplainWithoutPolicy(t *testing.T) {
	a, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	s := newSession(t, a, "x.y")
	if result := s.Explain(authz.Read, "events", "a"); result.Allowed || result.Reason != "no policy is loaded" {
		t.Errorf("got %+v, want the reason that no policy is loaded", result)
	}
}

// TestExplainCustomModel checks that Explain uses the matcher of a custom model to decide which rules match.
func TestExplainCustomModel(t *testing.T) {
	a, err := authz.New(authz.Config{Model: modelVariants["root"](authz.DefaultModel)})
	if err != nil {
		t.Fatal(err)
	}
	mustLoad(t, a, "p, *, queues, a, read, allow\np, bob, events, a, read, allow\np, *, *, a, *, allow")
	result := newSession(t, a, "al").Explain(authz.Read, "events", "a")
	if !result.Allowed || result.Rule.Line != 1 || result.OtherRules[0].Reason != "is rejected by the model's matcher" || result.OtherRules[0].Matched || !result.OtherRules[1].Matched {
		t.Errorf("got %+v, want line 1, which the model applies to al, and line 3", result)
	}
}
