package security_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// checkDecision sends a SEND or a SUBSCRIBE, and checks whether the policy allows it.
func checkDecision(t *testing.T, c *rig.Client, wantAllowed bool, command, destination string, headers ...string) {
	t.Helper()
	c.SendCommand(command, append([]string{"destination", destination, "id", "s", "receipt", "asked"}, headers...)...)
	if text, _ := readReceiptOrError(t, c); wantAllowed && text != "" || !wantAllowed && !strings.Contains(text, "access denied") {
		t.Errorf("%s %s %v: got the error %q, want allowed = %t", command, destination, headers, text, wantAllowed)
	}
}

// TestPolicyChecksChosenType checks that a name without a type needs the permission for the queue or the topic,
// whichever is used. The decision must change on an open connection when the queue appears.
func TestPolicyChecksChosenType(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, tom, events, >, *, allow\np, quinn, queues, >, *, allow\n", func(cfg *connector.Config) {
		cfg.Destinations.BareNames, cfg.Destinations.DefaultPattern = "auto", "auto"
	})
	for _, name := range []string{"jobs", "/app/jobs"} {
		tom := s.loginAs("tom")
		for _, isQueue := range []bool{false, true} {
			checkDecision(t, tom, !isQueue, "SEND", name)
			checkDecision(t, s.loginAs("tom"), !isQueue, "SEND", "/topic/a,"+name)
			for _, command := range []string{"SEND", "SUBSCRIBE"} {
				checkDecision(t, s.loginAs("tom"), false, command, name, "destination-type", "ANYCAST")
				checkDecision(t, s.loginAs("tom"), true, command, name, "destination-type", "MULTICAST")
				checkDecision(t, s.loginAs("tom"), !isQueue, command, name)
				checkDecision(t, s.loginAs("quinn"), isQueue, command, name)
			}
			checkDecision(t, s.loginAs("quinn"), true, "SEND", name, "destination-type", "ANYCAST")
		}
	}
}

// TestPolicyChecksRabbitMQForms checks that a subscriber of a fanout exchange needs permission for all keys, and that
// /reply-queue opens no queue.
func TestPolicyChecksRabbitMQForms(t *testing.T) {
	t.Parallel()
	policy := "p, ann, events, stomp.exchange.news.page, *, allow\np, bob, events, stomp.exchange.news.>, *, allow\n"
	s := startPolicyServer(t, policy, func(cfg *connector.Config) {
		cfg.Headers.Dialect = "rabbitmq"
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "news", Type: "fanout"}}
	})
	checkDecision(t, s.loginAs("ann"), false, "SUBSCRIBE", "/exchange/news/page")
	checkDecision(t, s.loginAs("bob"), true, "SUBSCRIBE", "/exchange/news/page")
	checkDecision(t, s.loginAs("ann"), true, "SEND", "/exchange/news/page")
	checkDecision(t, s.loginAs("ann"), false, "SEND", "/exchange/news/*")
	for _, command := range []string{"SEND", "SUBSCRIBE"} {
		checkDecision(t, s.loginAs("bob"), false, command, "/reply-queue/orders")
	}
}

// TestRabbitMQReplyAddresses checks the form of a reply address in RabbitMQ's dialect. Its holder can pass it on and
// send to it without a permission, but cannot read the replies.
func TestRabbitMQReplyAddresses(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, service, *, allow\n", func(cfg *connector.Config) {
		cfg.Headers.Dialect, cfg.RPC.StompResponders = "rabbitmq", true
	})
	requester, responder := s.loginAs("ann"), s.loginAs("bob")
	var address, name string
	for _, service := range []string{"/query/service", "/topic/service", "/queue/service"} {
		responder.Subscribe(service, service)
		requester.PublishWithReceipt(service, "request", "reply-to", "/temp-queue/r")
		address = responder.ExpectMessage("request").Get("reply-to")
		if name = strings.TrimPrefix(address, "/reply-queue/"); strings.Contains(name, "/") {
			t.Fatalf("%s: got reply-to %s, want /reply-queue/ and a name without a slash", service, address)
		}
		responder.PublishWithReceipt(address, "reply")
		requester.ExpectMessage("reply")
	}

	responder.Subscribe("spy", address)
	responder.PublishWithReceipt("/amq/queue/"+name, "secret")
	requester.ExpectMessage("secret")

	sub := s.subscribeNATS(s.connectNATS(), "service")
	s.loginAs("carl").PublishWithReceipt("/topic/service", "forwarded", "reply-to", address)
	if got := responder.ExpectMessage("forwarded").Get("reply-to"); got != address {
		t.Errorf("got reply-to %s, want %s", got, address)
	}
	m, err := sub.NextMsgWithContext(t.Context())
	if err == nil {
		err = m.Respond([]byte("native"))
	}
	if err != nil {
		t.Fatal(err)
	}
	requester.ExpectMessage("native")
}
