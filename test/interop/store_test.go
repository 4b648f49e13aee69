package interop_test

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestStoreReplay checks that a stored topic replays its messages intact to a client that subscribes later.
func TestStoreReplay(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		ch := uniqueChannel(t)
		sentMessages := natsSampleMessages(c, version)
		c.start(t, srv, "publish", scenarioOptions{Version: version, Destination: "/topic-store/" + ch, Messages: sentMessages}).waitUntilFinished(t)
		got := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/topic-store/" + ch, AckMode: "auto", MessageCount: len(sentMessages),
			Headers: []headerPair{{"x-start", "first"}},
		}).waitUntilFinished(t).filter("message", "consumer")
		checkSampleMessages(t, got, sentMessages, "/topic-store/"+ch)
		for _, m := range got {
			if m.Headers["x-seq"] == "" || m.Headers["timestamp"] == "" || m.Headers["redelivered"] != "" {
				t.Fatalf("headers of a replayed message: %v", m.Headers)
			}
		}
	})
}

// TestStoreDurable checks in each ack mode that a durable subscription resumes where the previous client stopped.
func TestStoreDurable(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		for _, mode := range []string{"auto", "client", "client-individual"} {
			ch := uniqueChannel(t, mode)
			consumeOptions := scenarioOptions{
				Version: version, Destination: "/topic-store/" + ch, AckMode: mode, MessageCount: 3,
				Headers: []headerPair{{"durable-subscription-name", ch}, {"x-start", "first"}, {"prefetch-count", "1"}},
			}
			var sentMessages []outgoingMessage
			for _, body := range numberStrings(0, 6) {
				sentMessages = append(sentMessages, outgoingMessage{Body: []byte(body)})
			}
			publishOptions := scenarioOptions{Version: version, Destination: "/topic-store/" + ch, Messages: sentMessages[:3]}
			c.start(t, srv, "publish", publishOptions).waitUntilFinished(t)
			checkBodies(t, c.start(t, srv, "consume", consumeOptions).waitUntilFinished(t).filter("message", "consumer"), numberStrings(0, 3))
			publishOptions.Messages = sentMessages[3:]
			c.start(t, srv, "publish", publishOptions).waitUntilFinished(t)
			checkBodies(t, c.start(t, srv, "consume", consumeOptions).waitUntilFinished(t).filter("message", "consumer"), numberStrings(3, 6))
		}
	})
}

// TestTopicDurable checks that an ActiveMQ-style durable subscription to a topic retains the messages published while
// no client is connected.
func TestTopicDurable(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		for _, mode := range []string{"auto", "client", "client-individual"} {
			ch := uniqueChannel(t, mode)
			consumeOptions := scenarioOptions{Version: version, Destination: "/topic/" + ch, AckMode: mode, MessageCount: 1, Headers: []headerPair{{"activemq.subscriptionName", ch}}}
			publishOptions := scenarioOptions{Version: version, Destination: "/topic/" + ch, Messages: []outgoingMessage{{Body: []byte("0")}}}
			firstConsumer := c.start(t, srv, "consume", consumeOptions)
			firstConsumer.waitForEvents(t, "ready", 1)
			c.start(t, srv, "publish", publishOptions).waitUntilFinished(t)
			checkBodies(t, firstConsumer.waitUntilFinished(t).filter("message", "consumer"), numberStrings(0, 1))
			publishOptions.Messages = nil
			for _, body := range numberStrings(1, 5) {
				publishOptions.Messages = append(publishOptions.Messages, outgoingMessage{Body: []byte(body)})
			}
			c.start(t, srv, "publish", publishOptions).waitUntilFinished(t)
			consumeOptions.MessageCount = 4
			checkBodies(t, c.start(t, srv, "consume", consumeOptions).waitUntilFinished(t).filter("message", "consumer"), numberStrings(1, 5))
		}
	})
}

// TestNativeStorePublisher checks that STOMP subscribers receive the messages that native clients publish to a stored
// topic.
func TestNativeStorePublisher(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		nc, js := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		consumer := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/topic-store/" + ch, AckMode: "auto", MessageCount: 2 * len(natsSampleMessages(c, version)),
			// go-stomp cannot confirm that a subscription is active, so the test may publish too early. Replaying the
			// stored topic from its first message ensures that the consumer misses no message.
			Headers: []headerPair{{"x-start", "first"}},
		})
		consumer.waitForEvents(t, "ready", 1)
		for i, m := range natsSampleMessages(c, version) {
			ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
			ack, err := js.PublishMsg(ctx, toNATSMessage("stomp.store."+toSubject(ch), m))
			cancel()
			if err != nil || ack.Stream != "STORE" {
				t.Fatalf("message %d: %+v, %v, want it in STORE", i, ack, err)
			}
		}
		for _, m := range natsSampleMessages(c, version) { // Messages published with core NATS are stored too.
			if err := nc.PublishMsg(toNATSMessage("stomp.store."+toSubject(ch), m)); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		got := consumer.waitUntilFinished(t).filter("message", "consumer")
		checkSampleMessages(t, got, append(natsSampleMessages(c, version), natsSampleMessages(c, version)...), "/topic-store/"+ch)
	})
}

// TestNativeStoreConsumer checks that a native ordered consumer can read the messages that STOMP clients send to a
// stored topic.
func TestNativeStoreConsumer(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) {
		_, js := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		sentMessages := append(natsSampleMessages(c, version), outgoingMessage{Body: []byte("bare")})
		c.start(t, srv, "publish", scenarioOptions{Version: version, Destination: "/topic-store/" + ch, Messages: sentMessages}).waitUntilFinished(t)
		ctx, cancel := context.WithTimeout(t.Context(), 2*poll.Timeout)
		defer cancel()
		orderedConsumer, err := js.OrderedConsumer(ctx, "STORE", jetstream.OrderedConsumerConfig{FilterSubjects: []string{"stomp.store." + toSubject(ch)}})
		if err != nil {
			t.Fatal(err)
		}
		for i, want := range sentMessages {
			m, err := orderedConsumer.Next(jetstream.FetchMaxWait(poll.Timeout))
			if err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			checkNATSMessage(t, i, m.Headers(), m.Data(), want)
		}
	})
}

// TestNativeStoreDurable checks that a native client can share the JetStream consumer of a durable subscription. A
// message that the native client acks is not delivered to STOMP clients.
func TestNativeStoreDurable(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) {
		_, js := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		consumeOptions := scenarioOptions{
			Version: version, Destination: "/topic-store/" + ch, AckMode: "client-individual", MessageCount: 1,
			Headers: []headerPair{{"durable-subscription-name", ch}, {"x-start", "first"}, {"prefetch-count", "1"}},
		}
		consumer := c.start(t, srv, "consume", consumeOptions)
		consumer.waitForEvents(t, "ready", 1)
		ctx, cancel := context.WithTimeout(t.Context(), 2*poll.Timeout)
		defer cancel()
		publish := func(body string) {
			t.Helper()
			if _, err := js.Publish(ctx, "stomp.store."+toSubject(ch), []byte(body)); err != nil {
				t.Fatal(err)
			}
		}
		publish("0")
		checkBodies(t, consumer.waitUntilFinished(t).filter("message", "consumer"), []string{"0"})

		publish("1")
		publish("2")
		m, err := findDurableConsumer(ctx, t, js, ch).Next(jetstream.FetchMaxWait(poll.Timeout))
		if err != nil {
			t.Fatal(err)
		}
		if got := string(m.Data()); got != "1" {
			t.Errorf("the native reader got %q, want 1", got)
		}
		if err := m.DoubleAck(ctx); err != nil {
			t.Fatal(err)
		}
		checkBodies(t, c.start(t, srv, "consume", consumeOptions).waitUntilFinished(t).filter("message", "consumer"), []string{"2"})
	})
}

// findDurableConsumer returns the JetStream consumer whose metadata contains the given durable subscription name.
func findDurableConsumer(ctx context.Context, t *testing.T, js jetstream.JetStream, name string) jetstream.Consumer {
	t.Helper()
	s, err := js.Stream(ctx, "STORE")
	if err != nil {
		t.Fatal(err)
	}
	consumerLister := s.ListConsumers(ctx)
	consumerName := ""
	for info := range consumerLister.Info() {
		if info.Config.Metadata["natstomp_name"] == name {
			consumerName = info.Name
		}
	}
	if consumerLister.Err() != nil || consumerName == "" {
		t.Fatalf("no consumer of the durable subscription %s: %v", name, consumerLister.Err())
	}
	c, err := s.Consumer(ctx, consumerName)
	if err != nil {
		t.Fatal(err)
	}
	return c
}
