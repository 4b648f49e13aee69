package bridge_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// makeTopicStored creates a durable subscription, which makes NATS store the topic.
func (node *externalNode) makeTopicStored(topic string) {
	node.t.Helper()
	consumer := newFakeConsumer(1)
	node.subscribeDurable(topic, storedtopic.DurableID{Name: topic}, nil, consumer).Stop(consumer.takeUnacked)
}

// TestStoredTopicSendDuringOutage checks that non-durable subscribers receive the messages sent to a stored topic
// during an outage. Non-durable subscribers skip messages that the bridge marks as resent. These messages have never
// reached NATS, so they must not get that mark.
func TestStoredTopicSendDuringOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	srv := startExternalNATS(t)
	sender, subscriberNode := newExternalNode(t, srv, nil), newExternalNode(t, srv, nil)
	sender.makeTopicStored("/topic/kept")
	liveSubscriber := subscriberNode.subscribeBodyCounter("/topic/kept")
	results := make(chan error, 10)
	sender.sendNumberedMessages("/topic/kept", 0, 1, results)
	expectSuccesses(t, results, 1)
	sender.proxy.Disconnect()
	sender.waitDisconnected()
	sender.sendNumberedMessages("/topic/kept", 1, 4, results)
	sender.proxy.Restore()
	expectSuccesses(t, results, 3)
	for i := range 4 {
		poll.Equal(t, "deliveries of message "+strconv.Itoa(i), func() (got, want any) {
			liveSubscriber.mu.Lock()
			defer liveSubscriber.mu.Unlock()
			return liveSubscriber.countByBody[strconv.Itoa(i)], 1
		})
	}
}

// TestStoredTopicRetryIsDelayed checks that a message to a stored topic is not published again just because its PubAck
// is slow. Native NATS subscribers would receive each copy as a duplicate.
func TestStoredTopicRetryIsDelayed(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newExternalNode(t, startExternalNATS(t), nil)
	node.makeTopicStored("/topic/kept")
	nativeSub, err := node.nc.SubscribeSync("kept")
	if err == nil {
		err = node.nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	results := make(chan error, 1)
	node.proxy.DropResponses()
	start := time.Now()
	node.sendNumberedMessages("/topic/kept", 0, 1, results)
	for range 2 {
		if _, err := nativeSub.NextMsg(poll.Timeout); err != nil {
			t.Fatal(err)
		}
	}
	if elapsed := time.Since(start); elapsed < 4*time.Second {
		t.Errorf("sent again after %v", elapsed)
	}
	node.proxy.Disconnect()
	node.proxy.Restore()
	expectSuccesses(t, results, 1)
}

// TestFlushDoesNotConfirmEarlierConnection checks that a flush after a reconnect does not confirm messages sent over
// the previous connection.
func TestFlushDoesNotConfirmEarlierConnection(t *testing.T) {
	t.Parallel()
	node := newExternalNode(t, startExternalNATS(t), nil)
	conn := node.broker.DataConn
	generationBeforeOutage := conn.ReconnectGeneration()
	if err := conn.Publish("x", nil); err != nil {
		t.Fatal(err)
	}
	node.proxy.Disconnect()
	node.waitDisconnected()
	node.proxy.Restore()
	poll.Equal(t, "connected", func() (got, want any) { return conn.IsConnected(), true })
	results := make(chan error, 2)
	for generation, want := range map[uint64]error{generationBeforeOutage: broker.ErrUnavailable, conn.ReconnectGeneration(): nil} {
		conn.ConfirmPublishAsync(generation, func(err error) { results <- err })
		if err := awaitResult(t, "ConfirmPublishAsync", results); !errors.Is(err, want) {
			t.Errorf("generation %d: got %v, want %v", generation, err, want)
		}
	}
}
