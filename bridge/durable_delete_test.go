package bridge_test

import (
	"errors"
	"testing"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// subscribeDurableWithoutCredit attaches a consumer to a durable subscription and uses up the consumer's prefetch. The
// subscription then has no open pull request through which JetStream could report its deletion.
func (node *testNode) subscribeDurableWithoutCredit(destination string, id storedtopic.DurableID) (*stream.Subscription, *lossReportingConsumer) {
	node.t.Helper()
	consumer := &lossReportingConsumer{newFakeConsumer(1), make(chan error, 1)}
	sub, err := node.StoredTopics.SubscribeDurable(storedtopic.DurableRequest{
		Route: node.route(destination, router.Subscribe), ID: id, MaxUnacked: 1,
		AckTimeout: stream.AckTimeoutPolicy{CheckInterval: poll.Timeout}, Receiver: consumer,
	})
	if err != nil {
		node.t.Fatal(err)
	}
	node.t.Cleanup(func() {
		consumer.close()
		sub.Stop(consumer.takeUnacked)
	})
	node.mustSend(destination, "held", "waits")
	consumer.nextMessage(node.t)
	return sub, consumer
}

func (node *testNode) deleteDurable(destination string, id storedtopic.DurableID) {
	node.t.Helper()
	if err := node.StoredTopics.DeleteDurable(node.route(destination, router.Subscribe), id); err != nil {
		node.t.Fatal(err)
	}
}

// expectDurableDeletedError gives the consumer credit again and checks that NotifyFailure is called with
// storedtopic.ErrNoDurable.
func (c *lossReportingConsumer) expectDurableDeletedError(t *testing.T, s *stream.Subscription) {
	t.Helper()
	c.takeUnacked()
	s.Wake()
	if err := awaitResult(t, "NotifyFailure", c.lossErrors); !errors.Is(err, storedtopic.ErrNoDurable) {
		t.Errorf("the attachment got %v, want %v", err, storedtopic.ErrNoDurable)
	}
}

// TestDurableDeletionReachesAllNodes checks that the subscribers on two nodes learn that their durable subscription was
// deleted, even if they have used up their prefetch.
func TestDurableDeletionReachesAllNodes(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	srv := startNATS(t)
	nodeA, nodeB := newNodeOnServer(t, srv, nil), newNodeOnServer(t, srv, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	localSub, localConsumer := nodeA.subscribeDurableWithoutCredit("/topic-store/a", id)
	remoteSub, remoteConsumer := nodeB.subscribeDurableWithoutCredit("/topic-store/a", id)
	otherID := storedtopic.DurableID{Identity: "me", Name: "stays"}
	otherSub, otherConsumer := nodeA.subscribeDurableWithoutCredit("/topic-store/a", otherID)
	nodeA.deleteDurable("/topic-store/a", id)
	localConsumer.expectDurableDeletedError(t, localSub)
	remoteConsumer.expectDurableDeletedError(t, remoteSub)
	if len(otherConsumer.lossErrors) > 0 {
		t.Errorf("the subscriber of another durable subscription got: %v", <-otherConsumer.lossErrors)
	}
	nodeA.deleteDurable("/topic-store/a", otherID)
	otherConsumer.expectDurableDeletedError(t, otherSub)
}

// TestDurableDeletedDuringOutage checks that a node notices after an outage that its durable subscription was deleted.
// The node must not attach to a new subscription that has the same name but another destination.
func TestDurableDeletedDuringOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for _, recreate := range []bool{false, true} {
		srv := startExternalNATS(t)
		offlineNode, onlineNode := newExternalNode(t, srv, nil), newExternalNode(t, srv, nil)
		id := storedtopic.DurableID{Identity: "me", Name: "n"}
		sub, c := offlineNode.subscribeDurableWithoutCredit("/topic-store/a", id)
		offlineNode.proxy.Disconnect()
		offlineNode.waitDisconnected()
		onlineNode.deleteDurable("/topic-store/a", id)
		if recreate {
			replacementConsumer := newFakeConsumer(1)
			onlineNode.subscribeDurable("/topic-store/b", id, nil, replacementConsumer).Stop(replacementConsumer.takeUnacked)
			onlineNode.mustSend("/topic-store/b", "secret")
		}
		offlineNode.proxy.Restore()
		c.expectDurableDeletedError(t, sub)
		if len(c.receivedFrames) > 0 {
			t.Errorf("got %q of another destination", <-c.receivedFrames)
		}
	}
}

// TestDurableReplacedOnNATS deletes a durable subscription's consumer through a native client, and creates a new
// subscription with the same name. The old subscriber must receive no messages of the new subscription.
func TestDurableReplacedOnNATS(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	srv := startNATS(t)
	nodeA, nodeB := newNodeOnServer(t, srv, nil), newNodeOnServer(t, srv, nil)
	id := storedtopic.DurableID{Identity: "me", Name: "n"}
	sub, c := nodeA.subscribeDurableWithoutCredit("/topic-store/a", id)
	for _, name := range nodeA.storeConsumerNames() {
		if err := nodeA.js.DeleteConsumer(t.Context(), "STORE", name); err != nil {
			t.Fatal(err)
		}
	}
	replacementConsumer := newFakeConsumer(1)
	replacementSub := nodeB.subscribeDurable("/topic-store/b", id, nil, replacementConsumer)
	defer func() {
		replacementConsumer.close()
		replacementSub.Stop(replacementConsumer.takeUnacked)
	}()
	nodeA.mustSend("/topic-store/b", "held", "secret")
	replacementConsumer.nextMessage(t)
	c.expectDurableDeletedError(t, sub)
	c.close()
	sub.Stop(c.takeUnacked)
	if len(c.receivedFrames) > 0 {
		t.Errorf("the subscriber of the deleted subscription got %q", <-c.receivedFrames)
	}
	nodeB.ackAll(replacementConsumer)
	replacementSub.Wake()
	replacementConsumer.expectBodies(t, "secret")
}
