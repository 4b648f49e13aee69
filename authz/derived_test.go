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
				"/queue/Consumer.a.VirtualTopic.eve", "/queue/dlq/Consumer.a.VirtualTopic.eve")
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
	if e.Allowed || e.OtherRules[3].Reason != "uses {sub}, which does not match the reserved token dlq" {
		t.Errorf("got %+v, want line 4 not to match", e)
	}
}
