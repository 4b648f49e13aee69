package topic_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// makeTopicStored creates a durable subscription, which makes NATS store the topic.
func makeTopicStored(node *bridgetest.ExternalNode, topic string) {
	node.T.Helper()
	consumer := bridgetest.NewConsumer(1)
	node.SubscribeDurable(topic, storedtopic.DurableID{Name: topic}, nil, consumer).Stop(consumer.TakeUnacked)
}

// TestStoredTopicSendDuringOutage checks that non-durable subscribers receive the messages sent to a stored topic
// during an outage. Non-durable subscribers skip messages that the bridge marks as resent. These messages have never
// reached NATS, so they must not get that mark.
func TestStoredTopicSendDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := bridgetest.StartExternalNATS(t)
		sender, subscriberNode := bridgetest.NewExternalNode(t, srv, nil), bridgetest.NewExternalNode(t, srv, nil)
		makeTopicStored(sender, "/topic/kept")
		liveSubscriber := subscriberNode.SubscribeBodyCounter("/topic/kept")
		results := make(chan error, 10)
		sender.SendNumberedMessages("/topic/kept", 0, 1, results)
		bridgetest.ExpectSuccesses(t, results, 1)
		sender.Proxy.Disconnect()
		sender.WaitDisconnected()
		sender.SendNumberedMessages("/topic/kept", 1, 4, results)
		sender.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 3)
		for i := range 4 {
			poll.Equal(t, "deliveries of message "+strconv.Itoa(i), func() (got, want any) {
				liveSubscriber.Mu.Lock()
				defer liveSubscriber.Mu.Unlock()
				return liveSubscriber.CountByBody[strconv.Itoa(i)], 1
			})
		}
	})
}

// TestStoredTopicRetryIsDelayed checks that a message to a stored topic is not published again just because its PubAck
// is slow. Native NATS subscribers would receive each copy as a duplicate.
func TestStoredTopicRetryIsDelayed(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		makeTopicStored(node, "/topic/kept")
		nativeSub := node.SubscribeNative("kept")
		results := make(chan error, 1)
		node.Proxy.DropResponses()
		start := time.Now()
		node.SendNumberedMessages("/topic/kept", 0, 1, results)
		for range 2 {
			if _, err := nativeSub.NextMsg(poll.Timeout); err != nil {
				t.Fatal(err)
			}
		}
		bridgetest.ExpectElapsed(t, "the retry", start, 5*time.Second, 5100*time.Millisecond)
		node.Proxy.Disconnect()
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 1)
	})
}

// TestFlushDoesNotConfirmEarlierConnection checks that a flush after a reconnect does not confirm messages sent over
// the previous connection.
func TestFlushDoesNotConfirmEarlierConnection(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
	conn := node.Broker.DataConn
	generationBeforeOutage := conn.ReconnectGeneration()
	if err := conn.Publish("x", nil); err != nil {
		t.Fatal(err)
	}
	node.Proxy.Disconnect()
	node.WaitDisconnected()
	node.Proxy.Restore()
	poll.Equal(t, "connected", func() (got, want any) { return conn.IsConnected(), true })
	results := make(chan error, 2)
	for generation, want := range map[uint64]error{generationBeforeOutage: broker.ErrUnavailable, conn.ReconnectGeneration(): nil} {
		conn.ConfirmPublishAsync(generation, func(err error) { results <- err })
		if err := bridgetest.AwaitResult(t, "ConfirmPublishAsync", results); !errors.Is(err, want) {
			t.Errorf("generation %d: got %v, want %v", generation, err, want)
		}
	}
}
