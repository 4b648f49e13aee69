package authz_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
)

// TestDerivedQueuesUnderEachModel checks that a queue is denied if a rule denies the same action on its source, with
// each of the supported ways to combine allow and deny rules.
func TestDerivedQueuesUnderEachModel(t *testing.T) {
	for name, edit := range modelVariants {
		t.Run(name, func(t *testing.T) {
			a, err := authz.New(authz.Config{Model: edit(authz.DefaultModel)})
			if err != nil {
				t.Fatal(err)
			}
			mustLoad(t, a, "p, eve, queues, payroll.>, read, deny\np, eve, events, VirtualTopic.{sub}, read, deny\np, eve, queues, >, *, allow\n")
			s := newSession(t, a, "eve")
			checkAccess(t, s, authz.Read, "denied", "/queue/dlq/payroll/run", "/queue/dlq/payroll"+strings.Repeat("/a", 31),
				"/queue/Consumer.a.VirtualTopic.eve", "/queue/dlq/Consumer.a.VirtualTopic.eve", "/queue/dlq/dlq/payroll/run")
			checkAccess(t, s, authz.Read, "allowed", "/queue/dlq/open", "/queue/Consumer.a.VirtualTopic.open",
				"/queue/dlq/open"+strings.Repeat("/a", 31), "/queue/dlq/"+strings.Repeat("a", 512))
			checkAccess(t, s, authz.Write, "allowed", "/queue/dlq/payroll/run")
		})
	}
}

func TestExplainDerivedQueues(t *testing.T) {
	a := newAuthorizer(t, "p, eve, queues, >, *, allow\np, eve, queues, payroll.>, *, deny\np, eve, events, payroll.*, *, deny\np, *, queues, {sub}.>, *, allow\n")
	e := newSession(t, a, "eve").Explain(authz.Read, "queues", "dlq.payroll.run")
	if e.Allowed || e.Reason != "line 2 denies queues payroll.run, whose messages this queue receives" || !e.OtherRules[1].Matched {
		t.Errorf("got %+v, want line 2 to deny and line 3 to match", e)
	}
	e = newSession(t, a, "dlq").Explain(authz.Read, "queues", "dlq.payroll.run")
	if e.Allowed || e.OtherRules[3].Reason != "has a placeholder, which never matches a reserved token" {
		t.Errorf("got %+v, want line 4 not to match", e)
	}
}

// TestSharedDeadLetterQueueUnderEachModel checks which rules allow reading a shared dead-letter queue, and that Explain
// agrees with Allowed.
func TestSharedDeadLetterQueueUnderEachModel(t *testing.T) {
	// This rule keeps the client from reading everything, even if the model allows by default.
	const denySecret = "p, dead, events_store, secret, read, deny\n"
	shared := map[string][]authz.Source{"dead": {{Resource: "queues", Channel: ">"}, {Resource: "events_store", Channel: ">"}}}
	for name, edit := range modelVariants {
		a, err := authz.New(authz.Config{Model: edit(authz.DefaultModel), SharedDeadLetterQueues: shared})
		if err != nil {
			t.Fatal(err)
		}
		for policy, want := range map[string]bool{
			"p, *, *, >, read, allow":                                               true,
			denySecret + "p, dead, queues, dead, read, allow":                       true,
			denySecret + "p, role:r, *, dead, *, allow":                             name != "no roles",
			denySecret + "p, *, *, >, read, allow":                                  false,
			denySecret + "p, *, queues, dead, read, allow":                          false,
			denySecret + "p, dead, queues, *, read, allow":                          false,
			denySecret + "p, dead, queues, {sub}, read, allow":                      false,
			denySecret + "p, *, *, >, read, allow\np, bob, queues, dead, *, allow":  false,
			denySecret + "p, *, *, >, read, allow\np, dead, events, dead, *, allow": false,
			denySecret + "p, *, *, >, read, allow\np, dead, *, dead, write, allow":  false,
			"p, dead, queues, >, read, deny\np, dead, queues, dead, read, allow":    false,
		} {
			mustLoad(t, a, policy)
			s := newSession(t, a, "dead", "r")
			if e := s.Explain(authz.Read, "queues", "dead"); e.Allowed != want || s.Allowed(authz.Read, "queues", "dead") != want {
				t.Errorf("%s, %q: got %+v, want %t", name, policy, e, want)
			}
		}
	}
}
