package security_test

import (
	"context"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// trustLogins makes the server treat the login header as a verified name.
func trustLogins(cfg *connector.Config) {
	cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
		return &connector.User{Name: l.Name}, nil
	}
}

// TestSenderCannotClaimAnotherName checks the headers by which other brokers vouch for the sender of a message.
func TestSenderCannotClaimAnotherName(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) {
		trustLogins(cfg)
		cfg.Headers.VerifyUserID = true
	})
	for _, destination := range []string{"/topic/a", "/queue/a"} {
		consumer := s.loginAs("root")
		consumer.Subscribe("1", destination)
		for _, headers := range [][]string{
			{"destination", destination, "user-id", "root"},
			{"destination", destination, "user-id", "mallory", "user-id", "root"},
			{"destination", destination + ",/queue/b", "user-id", "root"},
			{"destination", destination, "user-id", "root", "transaction", "t"},
		} {
			c := s.loginAs("mallory")
			c.SendCommand("BEGIN", "transaction", "t")
			c.SendCommand("SEND", headers...)
			c.ExpectError("user-id")
		}
		s.loginAs("mallory").SendWithReceipt("SEND", "destination", destination, "body", "honest", "user-id", "mallory",
			"JMSXUserID", "root", "_AMQ_VALIDATED_USER", "root", "Stomp-Headers", "user-id=root&JMSXUserID=root")
		m := consumer.ExpectMessage("honest")
		if m.Get("user-id") != "mallory" || m.Get("JMSXUserID") != "" || m.Get("_AMQ_VALIDATED_USER") != "" {
			t.Errorf("got %v", m)
		}
		// The host application may speak for any user.
		if err := s.Publish(t.Context(), destination, map[string]string{"user-id": "ann"}, []byte("host")); err != nil {
			t.Fatal(err)
		}
		if m := consumer.ExpectMessage("host"); m.Get("user-id") != "ann" {
			t.Errorf("got %v", m)
		}
	}
}

func TestUserIDIsAnOrdinaryHeaderWithoutVerification(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) {
		trustLogins(cfg)
		cfg.Headers = connector.ActiveMQProfile().Headers
	})
	c := s.loginAs("ann")
	c.Subscribe("1", "/topic/a")
	c.SendCommand("SEND", "destination", "/topic/a", "body", "x", "user-id", "42")
	if m := c.ExpectMessage("x"); m.Get("user-id") != "42" {
		t.Errorf("got %v", m)
	}
}
