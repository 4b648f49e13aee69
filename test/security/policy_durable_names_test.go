package security_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// durableNamings lists the ways to name a durable subscription whose id is 1.
var durableNamings = [][]string{
	{"durable", "true"},
	{"persistent", "true", "auto-delete", "false"},
	{"durable", "true", "x-queue-name", "n", "x-expires", "600000"},
	{"activemq.subscriptionName", "n"},
	{"durable-subscriber-name", "n"},
}

const durableNamesPolicy = "p, anna, events, >, *, allow\np, bob, events, open, *, allow\n"

// startServerWithLogins starts a server for the users anna and bob. The function that it returns opens a session.
func startServerWithLogins(t *testing.T, configure func(*connector.Config)) (*policyServer, func(user, clientID string) *rig.Client) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	s := startPolicyServer(t, durableNamesPolicy, func(cfg *connector.Config) {
		cfg.Auth.Mode, cfg.Auth.UsersFile = "users", rig.WriteFile(t, "users", fmt.Sprintf("anna:%s\nbob:%s\n", hash, hash))
		if configure != nil {
			configure(cfg)
		}
	})
	return s, func(user, clientID string) *rig.Client {
		c := s.dial("tcp")
		c.Login("login", user, "passcode", "secret", "client-id", clientID)
		return c
	}
}

// TestDurableNamesStayWithinIdentity tries every way to name a subscription. None may reach a denied topic or another
// user's subscription, even if the client-id is that user's name or client-id.
func TestDurableNamesStayWithinIdentity(t *testing.T) {
	t.Parallel()
	_, login := startServerWithLogins(t, nil)
	for _, naming := range durableNamings {
		anna := login("anna", "app")
		anna.Subscribe("1", "/topic/open", naming...)
		anna.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		anna.SendWithReceipt("SEND", "destination", "/topic/open", "body", "stored for anna")
		unsubscribeHeaders := slices.Concat([]string{"id", "1"}, naming)
		for _, clientID := range []string{"app", "anna"} {
			bob := login("bob", clientID)
			bob.Subscribe("1", "/topic/open", naming...)
			bob.SendWithReceipt("UNSUBSCRIBE", unsubscribeHeaders...)
			bob.SendCommand("UNSUBSCRIBE", unsubscribeHeaders...)
			bob.ExpectError("does not exist")
		}
		bob := login("bob", "app")
		bob.SendCommand("SUBSCRIBE", slices.Concat([]string{"id", "1", "destination", "/topic/secret"}, naming)...)
		bob.ExpectDenied("read", "/topic/secret")

		anna.Subscribe("1", "/topic/open", naming...)
		anna.ExpectMessage("stored for anna")
		anna.SendWithReceipt("UNSUBSCRIBE", unsubscribeHeaders...)
	}
}

// TestSharedTopicQueueStaysWithinIdentity checks that the connections of one user share the messages of a named,
// non-durable queue, and that another user cannot take any of them.
func TestSharedTopicQueueStaysWithinIdentity(t *testing.T) {
	t.Parallel()
	for _, naming := range [][]string{{"x-queue-name", "q"}, {"durable", "true", "auto-delete", "true"}} {
		_, login := startServerWithLogins(t, nil)
		annaClients, bob := []*rig.Client{login("anna", "one"), login("anna", "two")}, login("bob", "anna")
		for _, c := range append([]*rig.Client{bob}, annaClients...) {
			c.Subscribe("1", "/topic/open", naming...)
		}
		const messageCount = 20
		publisher := login("anna", "publisher")
		for i := range messageCount {
			publisher.SendWithReceipt("SEND", "destination", "/topic/open", "body", fmt.Sprint(i))
			bob.ExpectMessage(fmt.Sprint(i))
		}
		bob.SendCommand("SUBSCRIBE", slices.Concat([]string{"id", "2", "destination", "/topic/secret"}, naming)...)
		bob.ExpectDenied("read", "/topic/secret")

		receivedCount := 0
		poll.True(t, "anna has received every message", func() bool {
			for _, c := range annaClients {
				c.SendCommand("SEND", "destination", "/topic/unused", "receipt", "asked")
				_, messages := readReceiptOrError(t, c)
				receivedCount += len(messages)
			}
			return receivedCount >= messageCount
		})
		if receivedCount != messageCount {
			t.Errorf("%s: anna received %d messages, want %d", strings.Join(naming, " "), receivedCount, messageCount)
		}
	}
}

// TestReplacingDurableNeedsPermission checks that a user who may no longer read a topic cannot delete its durable
// subscription by reusing the name.
func TestReplacingDurableNeedsPermission(t *testing.T) {
	t.Parallel()
	s, login := startServerWithLogins(t, nil)
	anna := login("anna", "app")
	anna.Subscribe("1", "/topic/secret", "activemq.subscriptionName", "n")
	anna.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	anna.SendWithReceipt("SEND", "destination", "/topic/secret", "body", "stored")
	s.setPolicy("p, anna, events, open, *, allow\n")
	anna.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/open", "activemq.subscriptionName", "n")
	anna.ExpectDenied("read", "/topic/secret")

	s.setPolicy(durableNamesPolicy)
	anna = login("anna", "app")
	anna.Subscribe("1", "/topic/secret", "activemq.subscriptionName", "n")
	anna.ExpectMessage("stored")
}

// TestClientIDsUseOneShare checks that new client-ids do not give a user more durable subscriptions.
func TestClientIDsUseOneShare(t *testing.T) {
	t.Parallel()
	_, login := startServerWithLogins(t, func(cfg *connector.Config) { cfg.Limits.Durables, cfg.Limits.UserShare = 2, 0.5 })
	login("bob", "one").Subscribe("1", "/topic/open", "activemq.subscriptionName", "n")
	bob := login("bob", "two")
	bob.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/open", "activemq.subscriptionName", "n")
	bob.ExpectError("limits.user_share")
	login("anna", "two").Subscribe("1", "/topic/open", "activemq.subscriptionName", "n")
}
