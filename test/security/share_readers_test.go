package security_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// maxCopies is the limit on the overlapping topic subscriptions of one user.
	maxCopies    = 32
	overlapError = "too many overlapping topic subscriptions"
)

func groupSubscription(i int) stompclient.Frame {
	return rig.Subscribe(fmt.Sprint(i), "/topic/eve/a/a/a/a/a/a", "x-group", fmt.Sprint("g", i))
}

// wildcardSubscription returns one of 64 different subscriptions that match the topic of groupSubscription.
func wildcardSubscription(i int) stompclient.Frame {
	tokens := strings.NewReplacer("0", "/a", "1", "/*").Replace(fmt.Sprintf("%06b", i))
	return rig.Subscribe(fmt.Sprint(i), "/topic/eve"+tokens, "selector", "kind = 'none'")
}

func TestOverlappingSubscriptionsOfOneUserAreLimited(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	for user, subscription := range map[string]func(int) stompclient.Frame{"groups": groupSubscription, "wildcards": wildcardSubscription} {
		c := n.login(user)
		for i := range maxCopies {
			c.SendFrameWithReceipt(subscription(i))
		}
		n.refuse(user, overlapError, subscription(maxCopies))
		n.accept("alice", subscription(maxCopies))
		for i := range 2 * maxCopies { // These subscriptions cause no further copies.
			c.Subscribe(fmt.Sprint("topic", i), fmt.Sprint("/topic/other/", i), "x-group", fmt.Sprint("other", i))
		}
		again := n.login(user)
		again.SendFrameWithReceipt(subscription(0))

		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		again.SendFrameWithReceipt(subscription(maxCopies))
		c.SendWithReceipt("DISCONNECT")
		_ = c.Close() // The server may already have closed the connection.
		poll.Until(t, func() error {
			conn, err := rig.Open(n.ListenerAddr("tcp"), "login", user)
			if err != nil {
				return err
			}
			defer conn.Close() // The server may have closed the connection.
			return conn.Confirm(subscription(maxCopies+1), poll.Timeout)
		})
	}
}

// TestCopiesDoNotBreakTheNATSConnection sends large messages that NATS copies for many subscriptions. Without flow
// control, the copies pile up in the server until it closes the connection that all users share.
func TestCopiesDoNotBreakTheNATSConnection(t *testing.T) {
	tier.Long(t)
	var log rig.Log
	n := startNode(t, func(cfg *connector.Config) { cfg.Logger = log.Logger() })
	subscriber := n.login("eve")
	for i := range maxCopies {
		subscriber.SendFrameWithReceipt(wildcardSubscription(i))
	}
	publisher, send := n.login("eve"), rig.Send("/topic/eve/a/a/a/a/a/a", make([]byte, 4_000_000))
	for range 30 {
		publisher.SendFrame(send)
	}
	publisher.Publish("/topic/eve", "last")
	if text := log.String(); strings.Contains(text, "disconnected from NATS") || strings.Contains(text, "Producer was stalled") {
		t.Errorf("the node did not keep up with NATS:\n%s", text)
	}
}

// TestReplaysOfOneUserDoNotStallOthers opens many replays whose last page is incomplete.
func TestReplaysOfOneUserDoNotStallOthers(t *testing.T) {
	t.Parallel()
	const messageCount = 70
	n := startNode(t, nil)
	alice, eve := n.login("alice"), n.login("eve")
	for i := range messageCount {
		alice.SendFrame(rig.Send("/topic-store/news", fmt.Sprint(i)))
	}
	alice.Publish("/topic-store/news", "last")
	for i := range 100 {
		eve.Subscribe(fmt.Sprint(i), "/topic-store/news", "x-start", "first", "selector", "kind = 'none'")
	}
	alice.Subscribe("s", "/topic-store/news", "x-start", "first")
	for i := range messageCount {
		alice.ExpectMessage(fmt.Sprint(i))
	}
}
