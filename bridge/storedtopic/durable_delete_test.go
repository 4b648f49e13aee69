package storedtopic_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// subscribeDurableWithoutCredit attaches a consumer to a durable subscription and uses up the consumer's prefetch. The
// subscription then has no open pull request through which JetStream could report its deletion.
func subscribeDurableWithoutCredit(node *bridgetest.Node, destination string, id storedtopic.DurableID) (*stream.Subscription, *bridgetest.LossReportingConsumer) {
	node.T.Helper()
	consumer := &bridgetest.LossReportingConsumer{Consumer: bridgetest.NewConsumer(1), LossErrors: make(chan error, 1)}
	sub, err := node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: node.Route(destination, router.Subscribe), ID: id, MaxUnacked: 1,
		AckTimeout: stream.AckTimeoutPolicy{CheckInterval: poll.Timeout}, Receiver: consumer,
	})
	if err != nil {
		node.T.Fatal(err)
	}
	node.T.Cleanup(func() {
		consumer.Close()
		sub.Stop(consumer.TakeUnacked)
	})
	node.MustSend(destination, "held", "waits")
	consumer.NextMessage(node.T)
	return sub, consumer
}

func deleteDurable(node *bridgetest.Node, destination string, id storedtopic.DurableID) {
	node.T.Helper()
	if err := node.StoredTopics.DeleteDurable(node.Route(destination, router.Subscribe), id); err != nil {
		node.T.Fatal(err)
	}
}

// TestDurableDeletionReachesAllNodes checks that the subscribers on two nodes learn that their durable subscription was
// deleted, even if they have used up their prefetch.
func TestDurableDeletionReachesAllNodes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		nodeA, nodeB := bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)
		id := storedtopic.DurableID{Identity: "me", Name: "n"}
		localSub, localConsumer := subscribeDurableWithoutCredit(nodeA, "/topic-store/a", id)
		remoteSub, remoteConsumer := subscribeDurableWithoutCredit(nodeB, "/topic-store/a", id)
		otherID := storedtopic.DurableID{Identity: "me", Name: "stays"}
		otherSub, otherConsumer := subscribeDurableWithoutCredit(nodeA, "/topic-store/a", otherID)
		deleteDurable(nodeA, "/topic-store/a", id)
		localConsumer.ExpectDurableDeletedError(t, localSub)
		remoteConsumer.ExpectDurableDeletedError(t, remoteSub)
		if len(otherConsumer.LossErrors) > 0 {
			t.Errorf("the subscriber of another durable subscription got: %v", <-otherConsumer.LossErrors)
		}
		deleteDurable(nodeA, "/topic-store/a", otherID)
		otherConsumer.ExpectDurableDeletedError(t, otherSub)
	})
}

// TestDurableDeletedDuringOutage checks that a node notices after an outage that its durable subscription was deleted.
// The node must not attach to a new subscription that has the same name but another destination.
func TestDurableDeletedDuringOutage(t *testing.T) {
	t.Parallel()
	for _, recreate := range []bool{false, true} {
		t.Run(fmt.Sprint("recreate ", recreate), bubble.Wrap(func(t *testing.T) {
			srv := bridgetest.StartExternalNATS(t)
			offlineNode, onlineNode := bridgetest.NewExternalNode(t, srv, nil), bridgetest.NewExternalNode(t, srv, nil)
			id := storedtopic.DurableID{Identity: "me", Name: "n"}
			sub, c := subscribeDurableWithoutCredit(offlineNode.Node, "/topic-store/a", id)
			offlineNode.Proxy.Disconnect()
			offlineNode.WaitDisconnected()
			bubble.Settle() // Consumers are told apart by their creation time.
			deleteDurable(onlineNode.Node, "/topic-store/a", id)
			if recreate {
				replacementConsumer := bridgetest.NewConsumer(1)
				onlineNode.SubscribeDurable("/topic-store/b", id, nil, replacementConsumer).Stop(replacementConsumer.TakeUnacked)
				onlineNode.MustSend("/topic-store/b", "secret")
			}
			offlineNode.Proxy.Restore()
			c.ExpectDurableDeletedError(t, sub)
			if len(c.ReceivedFrames) > 0 {
				t.Errorf("got %q of another destination", <-c.ReceivedFrames)
			}
		}))
	}
}

// TestDurableReplacedOnNATS deletes a durable subscription's consumer through a native client, and creates a new
// subscription with the same name. The old subscriber must receive no messages of the new subscription.
func TestDurableReplacedOnNATS(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartNATS(t)
		nodeA, nodeB := bridgetest.NewNodeOnServer(t, srv, nil), bridgetest.NewNodeOnServer(t, srv, nil)
		id := storedtopic.DurableID{Identity: "me", Name: "n"}
		sub, c := subscribeDurableWithoutCredit(nodeA, "/topic-store/a", id)
		bubble.Settle() // Consumers are told apart by their creation time.
		for _, name := range nodeA.StoreConsumerNames() {
			if err := nodeA.JS.DeleteConsumer(t.Context(), "STORE", name); err != nil {
				t.Fatal(err)
			}
		}
		replacementConsumer := bridgetest.NewConsumer(1)
		replacementSub := nodeB.SubscribeDurable("/topic-store/b", id, nil, replacementConsumer)
		defer func() {
			replacementConsumer.Close()
			replacementSub.Stop(replacementConsumer.TakeUnacked)
		}()
		nodeA.MustSend("/topic-store/b", "held", "secret")
		replacementConsumer.NextMessage(t)
		c.ExpectDurableDeletedError(t, sub)
		c.Close()
		sub.Stop(c.TakeUnacked)
		if len(c.ReceivedFrames) > 0 {
			t.Errorf("the subscriber of the deleted subscription got %q", <-c.ReceivedFrames)
		}
		nodeB.AckAll(replacementConsumer)
		replacementSub.Wake()
		replacementConsumer.ExpectBodies(t, "secret")
	})
}
