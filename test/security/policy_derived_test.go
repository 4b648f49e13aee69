package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/config"
)

// TestDenyRulesCoverDerivedQueues checks that a deny rule for a queue or a topic also applies to the queues that hold
// its messages: dead-letter queues and the consumer queues of virtual topics.
func TestDenyRulesCoverDerivedQueues(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\np, eve, queues, payroll.>, *, deny\np, eve, events, VirtualTopic.secret, *, deny\n"+
		"p, eve, events, salaries, read, deny\np, eve, events_store, ledger, read, deny\n",
		func(cfg *connector.Config) {
			cfg.Destinations.Exchanges = []config.Exchange{{Name: "back", Type: "fanout", Bindings: []config.ExchangeBinding{{To: []string{"/queue/dlq/payroll/run"}}}}}
		})
	for _, destination := range []string{
		"/queue/dlq/payroll/run", "/queues/dlq.payroll.run", "queue/dlq.payroll/run", "dlq.payroll.run",
		"/queue/Consumer.eve.VirtualTopic.secret", "/queues/Consumer/billing/VirtualTopic/secret",
		"/queue/dlq/Consumer.billing.VirtualTopic.secret", "/queue/Consumer.eve.prod.VirtualTopic.secret",
		"/amq/queue/dlq.Consumer.eve.prod.VirtualTopic.secret",
		"/queue/dlq/VirtualTopic/secret", "/queue/dlq/salaries", "/queue/dlq/ledger",
	} {
		for _, browser := range []string{"false", "true"} {
			c := s.loginAs("eve")
			c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination, "browser", browser, "receipt", "asked")
			c.ExpectDenied("read", destination)
		}
	}
	for _, destination := range []string{"/queue/dlq/payroll/run", "dlq.payroll.run", "/queue/open,/queue/dlq/payroll/run", "/exchange/back/x"} {
		c := s.loginAs("eve")
		c.SendCommand("SEND", "destination", destination, "receipt", "asked")
		c.ExpectError("access denied, no permission to write ")
	}
	c := s.loginAs("eve")
	for _, destination := range []string{"/queue/dlq/open", "/queue/dlq/payroll", "/queue/salaries", "/queue/Consumer.eve.VirtualTopic.open"} {
		c.Subscribe(destination, destination)
	}
	s.loginAs("anna").Subscribe("1", "/queue/dlq/payroll/run")
}

// TestReloadRevokesDerivedQueues checks that a new deny rule for a queue or a topic ends the subscriptions to the
// queues that hold its messages.
func TestReloadRevokesDerivedQueues(t *testing.T) {
	t.Parallel()
	const allowAll = "p, *, *, >, *, allow\n"
	s := startPolicyServer(t, allowAll, nil)
	for destination, denyRule := range map[string]string{
		"/queue/dlq/payroll":                      "p, eve, queues, payroll, read, deny\n",
		"/queue/Consumer.eve.VirtualTopic.secret": "p, eve, events, VirtualTopic.secret, read, deny\n",
	} {
		c := s.loginAs("eve")
		c.Subscribe("1", destination)
		s.setPolicy(allowAll + denyRule)
		c.ExpectDenied("read", destination)
	}
}

// TestPlaceholderDoesNotMatchReservedTokens checks that a user does not gain access to the dead letters, virtual topics
// or exchanges of other users by having a certain name.
func TestPlaceholderDoesNotMatchReservedTokens(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, {sub}.>, *, allow\np, *, queues, dlq.{sub}.>, read, allow\np, *, queues, inbox.{sub}, read, allow\n", nil)
	for _, tt := range []struct{ login, destination string }{
		{"dlq", "/queue/dlq/payroll/run"},
		{"Consumer", "/queue/Consumer.billing.VirtualTopic.orders"},
		{"Consumer", "/queue/dlq/Consumer.billing.VirtualTopic.orders"},
		{"stomp", "/exchange/amq.direct/orders"},
	} {
		c := s.loginAs(tt.login)
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", tt.destination, "receipt", "asked")
		c.ExpectDenied("read", tt.destination)
	}
	s.loginAs("dlq").Subscribe("1", "/queue/inbox/dlq")
	s.loginAs("stomp").Subscribe("1", "/queue/stomp/jobs")
	s.loginAs("anna").Subscribe("1", "/queue/dlq/anna/jobs")
}

// TestDottedConsumerNameCannotBypassDeny checks that a rule with one wildcard for the consumer name of a virtual topic
// also denies names that have several parts.
func TestDottedConsumerNameCannotBypassDeny(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\np, eve, queues, Consumer.*.VirtualTopic.secret, read, deny\n"+
		"p, eve, queues, dlq.Consumer.*.VirtualTopic.open, read, deny\n", nil)
	for _, destination := range []string{
		"/queue/Consumer.a.b.VirtualTopic.secret", "/queue/Consumer.a..VirtualTopic.secret",
		"/queue/dlq/Consumer.a.b.VirtualTopic.secret", "/queue/dlq/Consumer.a.b.VirtualTopic.open",
	} {
		c := s.loginAs("eve")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination, "receipt", "asked")
		c.ExpectDenied("read", destination)
	}
	s.loginAs("eve").Subscribe("1", "/queue/Consumer.a.b.VirtualTopic.open")
}
