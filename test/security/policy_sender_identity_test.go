package security_test

import (
	"context"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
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

// TestJMSXUserIDCannotBeForged checks that every kind of SEND reports the login of its sender, and no other name.
func TestJMSXUserIDCannotBeForged(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) {
		cfg.Hooks.Login = func(_ context.Context, l *connector.Login) (*connector.User, error) {
			return &connector.User{Name: strings.Trim(l.Name, `"`)}, nil
		}
		cfg.Headers = connector.ActiveMQProfile().Headers // This includes the lenient parser.
		cfg.Headers.JMSXUserID = true
		cfg.Hooks.Send = func(context.Context, *connector.Session, *connector.Message) error { return nil }
	})
	const login = " root" // NATS would trim the space.
	forged := []string{
		"JMSXUserID", "root", "Nats-Stomp-User", "root", "Stomp-Headers", "JMSXUserID=root&Nats-Stomp-User=root",
	}
	consumer, sender := s.loginAs("root"), s.dial("tcp")
	sender.Login("login", `"`+login+`"`) // The dialect trims the values of CONNECT.
	expect := func(body, want string) stompclient.Frame {
		t.Helper()
		m := consumer.ExpectMessage(body)
		if m.Get("JMSXUserID") != want {
			t.Errorf("got %v, want JMSXUserID %q", m, want)
		}
		return m
	}
	for _, destination := range []string{"/topic/a", "/queue/a", "/topic-store/a", "/exchange/amq.topic/b"} {
		consumer.Subscribe(destination, destination, "selector", "JMSXUserID IS NULL OR JMSXUserID = ' root'")
		sender.Publish(destination, "plain", forged...)
		expect("plain", login)
		sender.SendCommand("BEGIN", "transaction", "t")
		sender.Publish(destination+",/queue/other", "list", append(forged, "transaction", "t")...)
		sender.SendCommand("COMMIT", "transaction", "t")
		expect("list", login)
		if err := s.Publish(t.Context(), destination, map[string]string{"JMSXUserID": "root"}, []byte("host")); err != nil {
			t.Fatal(err)
		}
		expect("host", "")
	}

	consumer.Subscribe("query", "/query/a")
	sender.Publish("/query/a", "request", append(forged, "reply-to", "/temp-queue/r")...)
	consumer.Publish(expect("request", login).Get("reply-to"), "reply", "JMSXUserID", "ann")
	if m := sender.ExpectMessage("reply"); m.Get("JMSXUserID") != "root" {
		t.Errorf("got %v, want the name of the responder", m)
	}

	consumer.Subscribe("jobs", "/queue/jobs", "ack", "client")
	consumer.Subscribe("dead", "/queue/dlq/jobs")
	sender.Publish("/queue/jobs", "dead", forged...)
	consumer.SendCommand("NACK", "id", expect("dead", login).Get("ack"), "requeue", "false")
	expect("dead", login)

	// Within the server, the name travels in a header that starts with a NUL byte.
	sender.SendRaw("SEND\ndestination:/queue/a\n\x00Nats-Stomp-User:root\n\n\x00")
	sender.ExpectError("blank line")
	consumer.ExpectIdle()
}

func TestUnverifiedLoginIsNotJMSXUserID(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) { cfg.Headers.JMSXUserID = true })
	c := s.loginAs("root")
	c.Subscribe("1", "/topic/a")
	c.Publish("/topic/a", "x", "JMSXUserID", "root")
	if m := c.ExpectMessage("x"); m.Get("JMSXUserID") != "" {
		t.Errorf("got %v", m)
	}
}

// TestJMSReplyToFollowsTheRulesOfReplyTo checks that the JMS name is no way round a hook, a policy or the checks of
// reply destinations.
func TestJMSReplyToFollowsTheRulesOfReplyTo(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, queues, jobs, *, allow\n", func(cfg *connector.Config) {
		cfg.Headers.JMS = true
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if a.Headers["reply-to"] == "/queue/vetoed" {
				return &connector.ClientError{Text: "vetoed"}
			}
			return nil
		}
	})
	for replyTo, wantError := range map[string]string{"vetoed": "vetoed", "/reply/foreign": "not subscribed"} {
		c := s.loginAs("mallory")
		c.Publish("/queue/jobs", "x", "reply-to", "/queue/harmless", "JMSReplyTo", replyTo)
		c.ExpectError(wantError)
	}
	s.loginAs("mallory").PublishWithReceipt("/queue/jobs", "request", "JMSReplyTo", "secret")
	worker := s.loginAs("worker")
	worker.Subscribe("1", "/queue/jobs")
	worker.Publish(worker.ExpectMessage("request").Get("reply-to"), "reply")
	worker.ExpectDenied("write", "/queue/secret")
}

// TestStatisticsReplyNamesItsSender checks that a client cannot use a request to send a message without JMSXUserID,
// which would look like a message of the operator.
func TestStatisticsReplyNamesItsSender(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) {
		trustLogins(cfg)
		cfg.Headers.JMSXUserID = true
	})
	consumer := s.loginAs("root")
	consumer.Subscribe("1", "/queue/a")
	s.loginAs("mallory").SendFrame(statisticsRequest("a", "/queue/a"))
	if m := consumer.ExpectFrame("MESSAGE"); m.Get("JMSXUserID") != "mallory" {
		t.Errorf("got %v", m)
	}
}

// TestVirtualTopicCannotBeForged checks original-destination. With a wildcard, no other header names the topic.
func TestVirtualTopicCannotBeForged(t *testing.T) {
	t.Parallel()
	s := startHookServer(t, func(cfg *connector.Config) { cfg.Headers.JMS = true })
	c := loginAs(t, s, "mallory")
	c.Subscribe("1", "/queue/Consumer.a.VirtualTopic.>")
	for _, forged := range []string{"/topic/VirtualTopic.admin", "/topic/VirtualTopic.admin "} { // NATS gets the second one encoded.
		c.Publish("/topic/VirtualTopic.public", "x", "original-destination", forged)
		if m := c.ExpectMessage("x"); m.Get("original-destination") != "/topic/VirtualTopic.public" {
			t.Errorf("got %v", m)
		}
	}
}
