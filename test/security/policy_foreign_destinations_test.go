package security_test

import (
	"context"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// TestDestinationTypeIsAuthorized checks that the policy and the Allow hook see the type that the header chooses, even
// after the connection has used the same name with the other type.
func TestDestinationTypeIsAuthorized(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, allowAllPolicy+"p, eve, events, news, *, deny\n", func(cfg *connector.Config) {
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if a.Destination == "/topic/sport" {
				return &connector.ClientError{Text: "the hook rejects this topic"}
			}
			return nil
		}
	})
	for _, tt := range []struct{ command, header string }{
		{"SEND", "destination-type"}, {"SUBSCRIBE", "destination-type"}, {"SUBSCRIBE", "subscription-type"},
	} {
		for name, want := range map[string]string{"news": "access denied", "sport": "the hook rejects"} {
			c := s.loginAs("eve")
			c.SendWithReceipt("SEND", "destination", name)
			c.SendCommand(tt.command, "id", "1", "destination", name, tt.header, "MULTICAST")
			c.ExpectError(want)
		}
	}
}

// TestEachTopicOfListIsAuthorized checks the entries of a list at SUBSCRIBE and after a reload of the policy.
func TestEachTopicOfListIsAuthorized(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, allowAllPolicy, nil)
	subscriber := s.loginAs("eve")
	subscriber.Subscribe("1", "/topic/open,/topic/secret")
	s.setPolicy(allowAllPolicy + "p, eve, events, secret, read, deny\n")
	subscriber.ExpectDenied("read", "/topic/secret")
	for _, list := range []string{"/topic/open,/topic/secret", "/topic/secret,/topic/open"} {
		c := s.loginAs("eve")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", list)
		c.ExpectDenied("read", "/topic/secret")
	}
}

// TestExchangeRulesCoverEmptyKey checks that a rule for all keys of an exchange also covers the empty key, and that
// permission for one key of amq.fanout does not let a client read the other keys.
func TestExchangeRulesCoverEmptyKey(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, eve, *, >, *, allow\np, eve, events, stomp.exchange.news.>, *, deny\n"+
		"p, eve, events, stomp.exchange.amq%2Efanout.>, *, deny\np, ann, events, stomp.exchange.news.>, *, allow\n"+
		"p, ann, events, stomp.exchange.*.ann, read, allow\n", nil)
	for _, destination := range []string{"/exchange/news", "/exchange/news/", "/exchange/amq.fanout", "/exchange/amq.fanout/a..b"} {
		for command, action := range map[string]string{"SEND": "write", "SUBSCRIBE": "read"} {
			c := s.loginAs("eve")
			c.SendCommand(command, "id", "1", "destination", destination)
			c.ExpectDenied(action, destination)
		}
	}
	for _, name := range []string{"amq.fanout", "amq.headers", "amq.match"} {
		c := s.loginAs("ann")
		c.Subscribe("1", "/exchange/news")
		c.SendCommand("SUBSCRIBE", "id", "2", "destination", "/exchange/"+name+"/ann")
		c.ExpectDenied("read", "/exchange/"+name+"/ann")
	}
}

// TestHooksDoNotSeeDestinationOptions checks that a client cannot use the ignored text after a question mark to make a
// destination look like one that a hook accepts.
func TestHooksDoNotSeeDestinationOptions(t *testing.T) {
	t.Parallel()
	acceptPublic := func(destination string) error {
		if !strings.HasSuffix(destination, "/public") {
			return &connector.ClientError{Text: "the hook rejects this topic"}
		}
		return nil
	}
	withAllow := startPolicyServer(t, allowAllPolicy, func(cfg *connector.Config) {
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			return acceptPublic(a.Destination)
		}
	})
	withSend := startPolicyServer(t, allowAllPolicy, func(cfg *connector.Config) {
		cfg.Hooks.Send = func(_ context.Context, _ *connector.Session, m *connector.Message) error {
			return acceptPublic(m.Destination)
		}
	})
	for _, tt := range []struct {
		server  *policyServer
		command string
	}{{withAllow, "SUBSCRIBE"}, {withAllow, "SEND"}, {withSend, "SEND"}} {
		c := tt.server.loginAs("eve")
		c.SendWithReceipt(tt.command, "id", "1", "destination", "/topic/a/public?consumer.prefetchSize=1")
		c.SendCommand(tt.command, "id", "2", "destination", "/topic/secret?consumer./public", "receipt", "asked")
		c.ExpectError("the hook rejects")
	}
}
