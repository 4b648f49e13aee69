package security_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
)

// TestWildcardsCannotExceedPermissions checks that a wildcard subscription is denied if it matches any channel that the
// user may not read. The test covers wildcards that match plain topics, stored topics, and both at once.
func TestWildcardsCannotExceedPermissions(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, *, *, open.>, *, allow\np, *, *, a.*, *, allow\np, *, *, a.secret, *, deny\n"+
		"p, *, events, m.>, *, allow\np, mallory, events, m.stored.secret, *, deny\n"+
		"p, *, events, n.>, *, allow\n",
		func(cfg *connector.Config) {
			cfg.Destinations.StoredTopics = []string{"/topic/m/stored/>", "/topic/n/stored/>"}
		})
	deniedDestinations := []string{
		"/topic/>", "/topic/*", "/topic/*/secret", "/topic/a/*", "/topic/a/>", "/topic/a/#", "/topic/a/**", "/topic/a.*", "/topic/**", "/topic/#",
		"/topic-store/>", "/topic-store/a/*", "/store/a/>", "/events-store/*/secret", "/topic/open", "/topic/*/x",
		"/topic/m/>", "/topic/m/stored/>", "/topic/m/stored/*", "/topic/m/*/secret", "/topic/m/*/*", "/topic/m/stored/secret", "/topic-store/m/stored/secret",
		"/topic/*/stored/x",
	}
	for i, destination := range deniedDestinations {
		for _, extraHeaders := range [][]string{nil, {"x-start", "first"}, {"durable-subscription-name", "d"}, {"x-group", "g"}, {"ack", "client"}} {
			c := s.loginOver(transports[i%len(transports)], "mallory")
			c.SendCommand("SUBSCRIBE", append([]string{"id", "1", "destination", destination}, extraHeaders...)...)
			c.ExpectDenied("read", destination)
		}
	}
	for _, destination := range []string{"/topic/open/>", "/topic/open/*", "/topic/a/x", "/topic-store/open/>", "/topic/m/x", "/topic/m/stored/x/*", "/topic/n/x", "/topic/n/>", "/topic/n/stored/x"} {
		s.loginAs("mallory").SendWithReceipt("SUBSCRIBE", "id", "1", "destination", destination)
	}
	// A topic listed in destinations.stored_topics needs only the permissions of a plain topic.
	rootClient := s.loginAs("root")
	c := s.loginAs("bob")
	c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/m/>")
	rootClient.SendWithReceipt("SEND", "destination", "/topic/m/stored/secret", "body", "stored")
	c.ExpectMessage("stored")
}

// TestRevokedReadBlocksEveryDeliveryPath checks that a user who has lost the read permission cannot receive stored
// messages in any way. It tries a replay, resuming a durable subscription, queue browsing and the dead-letter queue. It
// also tries redeliveries after a NACK and after a disconnect.
func TestRevokedReadBlocksEveryDeliveryPath(t *testing.T) {
	t.Parallel()
	const policyAfterRevocation = "p, root, *, >, *, allow\np, *, queues, dlq.other, *, allow\n"
	const policyBeforeRevocation = policyAfterRevocation + "p, mallory, *, jobs, *, allow\n"
	for _, transport := range transports {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			s := startPolicyServer(t, policyBeforeRevocation, nil)
			rootClient := s.loginAs("root")
			for _, destination := range []string{"/queue/jobs", "/topic-store/jobs"} {
				for i := range 3 {
					rootClient.SendWithReceipt("SEND", "destination", destination, "body", fmt.Sprint(i))
				}
			}
			c := s.loginOver(transport, "mallory")
			c.SendWithReceipt("SUBSCRIBE", "id", "q", "destination", "/queue/jobs", "ack", "client-individual", "prefetch-count", "1")
			firstMessage := c.ExpectMessage("0")
			c.SendCommand("NACK", "id", firstMessage.Get("ack"), "x-delay", "1")
			// Receive one more message and leave it unacked. It may be the nacked message or a later one.
			c.ExpectFrame("MESSAGE")
			durableClient := s.loginOver(transport, "mallory")
			durableClient.SendWithReceipt("SUBSCRIBE", "id", "d", "destination", "/topic-store/jobs", "durable-subscription-name", "d", "x-start", "first", "ack", "client-individual", "prefetch-count", "1")
			durableClient.ExpectMessage("0")
			s.setPolicy(policyAfterRevocation)
			c.ExpectDenied("read", "/queue/jobs")
			durableClient.ExpectDenied("read", "/topic-store/jobs")
			for _, attempt := range [][]string{
				{"/queue/jobs"},
				{"/queue/jobs", "ack", "client"},
				{"/queue/jobs", "browser", "true"},
				{"/queue/jobs", "auto-delete", "true"},
				{"/queue/dlq/jobs"},
				{"/queue/dlq.jobs", "browser", "true"},
				{"/topic-store/jobs"},
				{"/topic-store/jobs", "x-start", "first"},
				{"/topic-store/jobs", "x-start", "seq:1"},
				{"/topic-store/jobs", "x-stream-offset", "first"},
				{"/topic-store/jobs", "x-stream-offset", "offset=0"},
				{"/topic-store/jobs", "x-stream-offset", "timestamp=0"},
				{"/topic-store/jobs", "durable-subscription-name", "d"},
				{"/topic-store/jobs", "durable-subscription-name", "d", "x-start", "first", "ack", "client"},
				{"/topic-store/jobs", "durable", "true"},
				{"/topic-store/>", "durable-subscription-name", "d"},
				{"/topic/jobs"},
			} {
				c := s.loginOver(transport, "mallory")
				c.SendCommand("SUBSCRIBE", append([]string{"id", "d", "destination"}, attempt...)...)
				c.ExpectDenied("read", attempt[0])
			}
			// The user root can still receive the queue messages that mallory may no longer read. However, root cannot
			// delete the durable subscription, because it belongs to mallory.
			rootClient.SendWithReceipt("SUBSCRIBE", "id", "q", "destination", "/queue/jobs", "ack", "client")
			got := map[string]bool{}
			for range 3 {
				got[string(rootClient.ExpectFrame("MESSAGE").Body)] = true
			}
			if len(got) != 3 {
				t.Errorf("got the messages %v, want all three", got)
			}
			secondRootClient := s.loginAs("root")
			secondRootClient.SendCommand("UNSUBSCRIBE", "id", "d", "durable-subscription-name", "d", "destination", "/topic-store/jobs")
			secondRootClient.ExpectError("durable subscription d does not exist")
			s.setPolicy(policyBeforeRevocation)
			durableClient = s.loginOver(transport, "mallory")
			durableClient.SendWithReceipt("SUBSCRIBE", "id", "d", "destination", "/topic-store/jobs", "durable-subscription-name", "d", "ack", "client-individual", "prefetch-count", "1")
			durableClient.ExpectMessage("0")
		})
	}
}

// TestDelayedSendIsAuthorizedAtSendTime checks that the server authorizes a delayed message when it is sent. The
// message must be delivered even if its sender loses the write permission during the delay. A sender without the
// permission must not be able to bypass the policy with a delay.
func TestDelayedSendIsAuthorizedAtSendTime(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startPolicyServer(t, "p, root, *, >, *, allow\np, anna, queues, jobs, *, allow\n", nil)
		c := s.loginAs("anna")
		c.SendWithReceipt("SEND", "destination", "/queue/jobs", "body", "late", "x-delay", "300", "x-dead-letter-from", "elsewhere")
		s.setPolicy("p, root, *, >, *, allow\n")
		c.SendCommand("SEND", "destination", "/queue/jobs", "x-delay", "300")
		c.ExpectDenied("write", "/queue/jobs")
		c = s.loginAs("anna")
		c.SendCommand("SEND", "destination", "/queue/dlq/jobs", "x-delay", "300")
		c.ExpectDenied("write", "/queue/dlq/jobs")
		rootClient := s.loginAs("root")
		rootClient.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/queue/jobs")
		if f := rootClient.ExpectMessage("late"); f.Get("x-dead-letter-from") != "" {
			t.Errorf("got %s, want the forged x-dead-letter-from header removed", f)
		}
	})
}

// TestJoiningAGroupNeedsPermission checks that a user without the read permission cannot take a share of another user's
// messages. The user tries to join a consumer group, a queue, a durable subscription and a group of responders.
func TestJoiningAGroupNeedsPermission(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, anna, *, >, *, allow\np, mallory, *, open, *, allow\n", nil)
	annaClient := s.loginAs("anna")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/shared", "x-group", "g")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/queue/shared", "ack", "client")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "3", "destination", "/topic-store/shared", "durable-subscription-name", "d")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "4", "destination", "/command/shared")
	for _, attempt := range [][]string{
		{"/topic/shared", "x-group", "g"},
		{"/queue/shared", "ack", "client"},
		{"/topic-store/shared", "durable-subscription-name", "d"},
		{"/command/shared"},
		{"/query/shared"},
	} {
		c := s.loginAs("mallory")
		c.SendCommand("SUBSCRIBE", append([]string{"id", "1", "destination"}, attempt...)...)
		c.ExpectDenied("read", attempt[0])
	}
}

// TestCommitRechecksPermissions checks that a transaction publishes no message at all if the permission for any of its
// SENDs is revoked before COMMIT.
func TestCommitRechecksPermissions(t *testing.T) {
	t.Parallel()
	const fullPolicy = "p, root, *, >, *, allow\np, *, *, open, *, allow\np, mallory, *, secret, *, allow\n"
	const revokedPolicy = "p, root, *, >, *, allow\np, *, *, open, *, allow\n"
	for _, transport := range transports {
		t.Run(transport, func(t *testing.T) {
			t.Parallel()
			s := startPolicyServer(t, fullPolicy, nil)
			nc := s.connectNATS()
			subs := []*nats.Subscription{s.subscribeNATS(nc, "secret"), s.subscribeNATS(nc, "stomp.>"), s.subscribeNATS(nc, "open")}
			for _, destinations := range [][]string{
				{"/queue/open", "/queue/open", "/topic/secret"},
				{"/topic/open", "/queue/secret"},
				{"/topic/open", "/topic/secret"},
				{"/topic/open", "/topic-store/secret"},
				{"/topic/open", "/query/secret"},
				{"/topic/open", "/command/secret"},
			} {
				s.setPolicy(fullPolicy)
				c := s.loginOver(transport, "mallory")
				c.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/r")
				c.SendWithReceipt("BEGIN", "transaction", "t")
				for _, destination := range destinations {
					c.SendWithReceipt("SEND", "destination", destination, "transaction", "t", "reply-to", "/reply/r")
				}
				s.setPolicy(revokedPolicy)
				c.SendCommand("COMMIT", "transaction", "t", "receipt", "asked")
				c.ExpectDenied("write", destinations[len(destinations)-1])
				if err := nc.Flush(); err != nil {
					t.Fatal(err)
				}
				for _, sub := range subs {
					if m, err := sub.NextMsg(1); !errors.Is(err, nats.ErrTimeout) {
						t.Fatalf("a refused COMMIT of %q sent %v, %v", destinations, m, err)
					}
				}
			}
			c := s.loginOver(transport, "mallory")
			c.SendWithReceipt("BEGIN", "transaction", "t")
			c.SendCommand("SEND", "destination", "/queue/secret", "transaction", "t")
			c.ExpectDenied("write", "/queue/secret")
		})
	}
}

// TestPolicyAppliesToAllTransportsAndPatterns checks that the policy gives the same result on every transport and
// pattern, and that it does not apply to messages published by the host application.
func TestPolicyAppliesToAllTransportsAndPatterns(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, *, *, open, *, allow\np, writer, *, secret, write, allow\np, reader, *, secret, read, allow\n", nil)
	destinationPrefixes := []string{"/topic/", "/events/", "/topic-store/", "/store/", "/queue/", "/queues/", "/command/", "/query/"}
	for _, transport := range transports {
		for _, prefix := range destinationPrefixes {
			for _, login := range []string{"writer", "reader", "other", ""} {
				c := s.loginOver(transport, login)
				c.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/r")
				c.SendCommand("SUBSCRIBE", "id", "1", "destination", prefix+"secret", "receipt", "asked")
				want := "access denied, no permission to read " + prefix + "secret"
				if login == "reader" {
					want = ""
				}
				if got, _ := readReceiptOrError(t, c); got != want {
					t.Errorf("%s: SUBSCRIBE of %q to %ssecret: got %q, want %q", transport, login, prefix, got, want)
				}
				_ = c.Close()
				c = s.loginOver(transport, login)
				c.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/r")
				c.SendCommand("SEND", "destination", prefix+"secret", "reply-to", "/reply/r", "receipt", "asked")
				want = "access denied, no permission to write " + prefix + "secret"
				if login == "writer" {
					want = ""
				}
				if got, _ := readReceiptOrError(t, c); got != want {
					t.Errorf("%s: SEND of %q to %ssecret: got %q, want %q", transport, login, prefix, got, want)
				}
				_ = c.Close()
			}
		}
	}
	// The host application needs no permission. Its messages reach only authorized subscribers, and their headers do
	// not affect authorization or routing.
	reader := s.loginAs("reader")
	reader.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/secret")
	otherSubscriber := s.loginAs("other")
	otherSubscriber.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/open")
	headers := map[string]string{"login": "root", "subscription": "other", "reply-to": "/topic/open", "x": "1"}
	if err := s.Publish(t.Context(), "/topic/secret", headers, []byte("said")); err != nil {
		t.Fatal(err)
	}
	if f := reader.ExpectMessage("said"); f.Get("login") != "" || f.Get("reply-to") != "/topic/open" {
		t.Errorf("got %s", f)
	}
	otherSubscriber.ExpectIdle()
	for _, destination := range []string{"/$auth/refresh", "/topic/$JS/API/INFO", "/topic/_INBOX/x", "/reply/x"} {
		if err := s.Publish(t.Context(), destination, nil, nil); err == nil {
			t.Errorf("the host application could publish to %s", destination)
		}
	}
}

// TestBindingsAreAuthorizedByDestination checks that policy rules apply to the destination that the client names, not
// to the NATS subject to which it is bound.
func TestBindingsAreAuthorizedByDestination(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, *, *, open.>, *, allow\np, *, events, bound.a, *, allow\n", func(cfg *connector.Config) {
		cfg.Destinations.Bindings = []connector.Binding{{Destination: "/topic/bound/", Subject: "elsewhere"}, {Destination: "/query/stock", Subject: "inventory.get"}}
		cfg.Destinations.Subjects.Topic = "topic."
	})
	c := s.loginAs("mallory")
	c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/bound/a")
	rootClient := s.loginAs("root")
	rootClient.SendWithReceipt("SEND", "destination", "/topic/elsewhere/a", "body", "for another topic")
	rootClient.SendWithReceipt("SEND", "destination", "/topic/bound/a", "body", "for the binding")
	c.ExpectMessage("for the binding")
	for _, destination := range []string{"/topic/bound/b", "/topic/bound/*", "/topic/bound/>", "/topic/elsewhere/a", "/topic/elsewhere/>", "/query/stock", "/topic/inventory/get"} {
		c := s.loginAs("mallory")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
		c.ExpectDenied("read", destination)
	}
}

// TestFramesAfterDenialAreIgnored checks that permitted frames have no effect if they follow a denied frame in the same
// write.
func TestFramesAfterDenialAreIgnored(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, open, *, allow\n", nil)
	nc := s.connectNATS()
	sub := s.subscribeNATS(nc, "open")
	for _, transport := range transports {
		c := s.loginOver(transport, "mallory")
		if err := c.Write([]byte("SEND\ndestination:/topic/secret\n\n\x00SEND\ndestination:/topic/open\nreceipt:r\n\n\x00SUBSCRIBE\nid:1\ndestination:/topic/open\n\n\x00")); err != nil {
			t.Fatal(err)
		}
		c.ExpectDenied("write", "/topic/secret")
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	if m, err := sub.NextMsg(1); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("got %v, %v after a denied frame", m, err)
	}
}

// TestExchangePermissions checks the RabbitMQ-style exchanges: amq.topic uses the permissions of topics, and amq.direct
// has its own channels in the policy.
func TestExchangePermissions(t *testing.T) {
	t.Parallel()
	const directExchangeSubjectPrefix = "stomp.exchange.amq%2Edirect."
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, *, events, open, *, allow\np, *, events, "+directExchangeSubjectPrefix+"open, *, allow\np, all, events, >, *, allow\np, most, events, >, *, allow\np, most, events, "+directExchangeSubjectPrefix+"secret, *, deny\n", nil)
	c := s.loginAs("mallory")
	c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/exchange/amq.topic/open")
	c.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/exchange/amq.direct/open")
	c.SendCommand("SEND", "destination", "/exchange/amq.direct/open", "body", "direct")
	if f := c.ExpectMessage("direct"); f.Get("subscription") != "2" {
		t.Errorf("got %s, want it from the exchange", f)
	}
	wildcardReader := s.loginAs("all")
	wildcardReader.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/>")
	s.loginAs("root").SendWithReceipt("SEND", "destination", "/exchange/amq.direct/secret", "body", "no")
	// A subscription to /topic/> must not receive messages that are sent to the exchange amq.direct.
	wildcardReader.ExpectIdle()
	for _, destination := range []string{"/exchange/amq.topic/secret", "/exchange/amq.direct/secret", "/exchange/amq.direct/secret.open"} {
		c := s.loginAs("mallory")
		c.SendCommand("SEND", "destination", destination)
		c.ExpectDenied("write", destination)
		c = s.loginAs("mallory")
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", destination)
		c.ExpectDenied("read", destination)
	}
	c = s.loginAs("most")
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/exchange/amq.direct/secret")
	c.ExpectDenied("read", "/exchange/amq.direct/secret")
}

// TestRevokedReadDiscardsMessagesThatWaitForThePrefetch checks that topic messages held back by the prefetch limit are
// not delivered after the user has lost the read permission.
func TestRevokedReadDiscardsMessagesThatWaitForThePrefetch(t *testing.T) {
	t.Parallel()
	const policyAfterRevocation = "p, root, *, >, *, allow\n"
	s := startPolicyServer(t, policyAfterRevocation+"p, mallory, *, news, *, allow\n", nil)
	rootClient, c := s.loginAs("root"), s.loginAs("mallory")
	c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/news", "ack", "client", "activemq.prefetchSize", "1")
	rootClient.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/news")
	for _, body := range []string{"delivered", "waiting"} {
		rootClient.SendCommand("SEND", "destination", "/topic/news", "body", body)
		rootClient.ExpectMessage(body)
	}
	c.ExpectMessage("delivered")
	s.setPolicy(policyAfterRevocation)
	c.ExpectDenied("read", "/topic/news")
}
