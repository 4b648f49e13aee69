package security_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestWildcardParentNeedsPermission checks a subscription to "a.>", which also matches the parent channel "a". The
// subscription receives messages sent to "a" only if its user could read "a" at the time of the SUBSCRIBE. Messages to
// child channels arrive in either case. A client whose subscription includes "a" gets an ERROR when it loses the
// permission for "a".
func TestWildcardParentNeedsPermission(t *testing.T) {
	t.Parallel()
	const childChannelRules = "p, root, *, >, *, allow\np, *, events, a.>, read, allow\n"
	const annaRule, bobRule = "p, anna, events, a, read, allow\n", "p, bob, events, a, read, allow\n"
	s := startPolicyServer(t, childChannelRules+annaRule, nil)
	rootClient := s.loginAs("root")
	annaClient, bobClient := s.loginAs("anna"), s.loginAs("bob")
	for i, c := range []*rig.Client{annaClient, bobClient} {
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/a/>")
		c.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/topic/a/#", "x-group", fmt.Sprint("group", i))
	}
	publish := func() {
		rootClient.SendWithReceipt("SEND", "destination", "/topic/a", "body", "parent")
		rootClient.SendWithReceipt("SEND", "destination", "/topic/a/b", "body", "child")
	}
	expectMessages := func(c *rig.Client, parentMessageCount, childMessageCount int) {
		t.Helper()
		got := map[string]int{}
		for range parentMessageCount + childMessageCount {
			got[string(c.ExpectFrame("MESSAGE").Body)]++
		}
		if got["parent"] != parentMessageCount || got["child"] != childMessageCount {
			t.Fatalf("got %v, want %d parent and %d child messages", got, parentMessageCount, childMessageCount)
		}
		c.ExpectIdle()
	}
	publish()
	expectMessages(annaClient, 2, 2)
	expectMessages(bobClient, 0, 2)

	// Allow bob to read the parent channel "a". Only the subscriptions that he makes from now on include that channel.
	s.setPolicy(childChannelRules + annaRule + bobRule)
	bobClient.SendWithReceipt("SUBSCRIBE", "id", "3", "destination", "/topic/a/>")
	publish()
	expectMessages(annaClient, 2, 2)
	expectMessages(bobClient, 1, 3)
	bobClient.SendWithReceipt("UNSUBSCRIBE", "id", "3")

	s.setPolicy(childChannelRules)
	annaClient.ExpectError("access denied, no permission to read /topic/a/")
	publish()
	expectMessages(bobClient, 0, 2)

	s.setPolicy("p, root, *, >, *, allow\np, *, events, a, read, allow\n")
	bobClient.ExpectError("access denied, no permission to read /topic/a/")
}

// TestDurableWildcardParentNeedsPermission checks that a durable subscription to "a.>" delivers the stored messages of
// the parent channel "a" only to users who may read "a". A client that subscribed with this permission gets an ERROR
// when the permission is revoked, and cannot resume while the backlog has such messages.
func TestDurableWildcardParentNeedsPermission(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const childChannelRules, parentChannelRule = "p, root, *, >, *, allow\np, *, events_store, a.>, read, allow\n", "p, anna, events_store, a, read, allow\n"
		s := startPolicyServer(t, childChannelRules+parentChannelRule, nil)
		rootClient := s.loginAs("root")
		subscribe := rig.Subscribe("1", "/topic-store/a/>", "durable-subscription-name", "d", "ack", "client-individual")
		subscribeDurable := func() *rig.Client {
			c := s.loginAs("anna")
			c.SendFrameWithReceipt(subscribe)
			return c
		}
		annaClient := subscribeDurable()
		rootClient.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 1")
		annaClient.ExpectMessage("above 1") // The client does not ack this message, so it is redelivered later.
		s.setPolicy(childChannelRules)
		annaClient.ExpectError("access denied, no permission to read /topic-store/a/")
		rootClient.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 2")
		s.loginAs("anna").ExpectRefusal(subscribe, "messages of the parent topic")
		s.setPolicy(childChannelRules + parentChannelRule)
		annaClient = subscribeDurable()
		first, second := annaClient.ExpectMessage("above 1"), annaClient.ExpectMessage("above 2")
		annaClient.SendWithReceipt("ACK", "id", first.Get("ack"))
		annaClient.SendWithReceipt("ACK", "id", second.Get("ack"))
		annaClient.SendWithReceipt("DISCONNECT")
		s.setPolicy(childChannelRules)
		rootClient.SendWithReceipt("SEND", "destination", "/topic-store/a/b", "body", "below 1")
		annaClient = subscribeDurable()
		annaClient.SendCommand("ACK", "id", annaClient.ExpectMessage("below 1").Get("ack"))
		annaClient.ExpectIdle()
		s.setPolicy(childChannelRules + parentChannelRule)
		// This second client may read "a". annaClient subscribed without that permission; it stays connected but must
		// not receive the messages of "a".
		permittedClient := subscribeDurable()
		rootClient.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 3")
		permittedClient.ExpectMessage("above 3")
		annaClient.ExpectIdle()
		permittedClient.ExpectIdle()
	})
}

// TestLeadingWildcardGetsNoStoredMessages checks that a wildcard which matches the inboxes of JetStream consumers does
// not receive their messages. Those arrive with their original subjects, which the wildcard need not match.
func TestLeadingWildcardGetsNoStoredMessages(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, bob, events, *.*, read, allow\n", nil)
	root, bob, all := s.loginAs("root"), s.loginAs("bob"), s.loginAs("root")
	bob.Subscribe("1", "/topic/*/*")
	bob.Subscribe("2", "/topic/*/*", "x-group", "g")
	all.Subscribe("1", "/topic/>")
	root.Subscribe("1", "/topic/secret", "durable", "true")
	root.Publish("/topic/secret", "secret")
	root.ExpectMessage("secret")
	root.PublishWithReceipt("/topic/a/b", "public")
	bob.ExpectMessage("public")
	bob.ExpectMessage("public")
	all.ExpectMessage("secret")
	all.ExpectMessage("public")
}
