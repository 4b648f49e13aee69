package bridge_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m, natstest.KnownLeaks...) }

// subscribeConsumer subscribes to an arbitrary JetStream consumer as if it belonged to a queue.
func subscribeConsumer(node *bridgetest.Node, streamName, name string, maxUnacked int, r stream.Receiver) (*stream.Subscription, error) {
	deliveryOpts := message.DeliveryOptions{Version: frame.V12, Destination: "/queue/x"}
	ackTimeoutPolicy := stream.AckTimeoutPolicy{CheckInterval: time.Second, RedeliveryDelay: func(stream.Delivery) time.Duration { return 0 }}
	consumer := stream.NewStream(node.Streams, streamName).NewConsumer(name, jetstream.ConsumerConfig{AckWait: node.Broker.AckWait()}, stream.ErrNoStream)
	return consumer.Subscribe(stream.SubscribeOptions{DeliveryOptions: deliveryOpts, MaxOutstanding: maxUnacked, AckTimeout: ackTimeoutPolicy}, r)
}
