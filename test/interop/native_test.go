package interop_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// toSubject converts a channel name to the dot-separated form used in NATS subjects.
func toSubject(channel string) string { return strings.ReplaceAll(channel, "/", ".") }

// natsSampleMessages returns the sample messages for tests with a native NATS client. It omits headers whose values
// contain newlines or surrounding whitespace, because NATS cannot carry such values unchanged.
func natsSampleMessages(c clientLibrary, version string) []outgoingMessage {
	out := sampleMessages(c, version, c, version)
	for i := range out {
		out[i].Headers = slices.DeleteFunc(slices.Clone(out[i].Headers), func(h headerPair) bool {
			return strings.Contains(h[1], "\n") || strings.TrimSpace(h[1]) != h[1]
		})
	}
	return out
}

// toNATSMessage converts a sample message to a NATS message.
func toNATSMessage(subject string, m outgoingMessage) *nats.Msg {
	msg := nats.NewMsg(subject)
	msg.Data = m.Body
	for _, h := range m.Headers {
		msg.Header[h[0]] = []string{h[1]}
	}
	return msg
}

// checkNATSMessage compares the i-th message received by a native client with the sample that was sent.
func checkNATSMessage(t *testing.T, i int, header nats.Header, data []byte, want outgoingMessage) {
	t.Helper()
	if !bytes.Equal(data, want.Body) {
		t.Fatalf("message %d has %d bytes %.40q, want %d %.40q", i, len(data), data, len(want.Body), want.Body)
	}
	for _, h := range want.Headers {
		if got := header[h[0]]; len(got) != 1 || got[0] != h[1] {
			t.Errorf("message %d: NATS header %s is %q, want %q", i, h[0], got, h[1])
		}
	}
	for name := range header {
		wasSent := slices.ContainsFunc(want.Headers, func(h headerPair) bool { return h[0] == name })
		if !wasSent && !strings.HasPrefix(name, "Nats-") {
			t.Errorf("message %d: unexpected NATS header %s:%q", i, name, header[name])
		}
	}
}

// TestNativeTopicSubscriber checks that a native subscriber receives the messages that STOMP clients send to a topic.
func TestNativeTopicSubscriber(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) {
		nc, _ := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		sub, err := nc.SubscribeSync(toSubject(ch))
		if err != nil {
			t.Fatal(err)
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		sentMessages := append(natsSampleMessages(c, version), outgoingMessage{Body: []byte("bare")})
		c.start(t, srv, "publish", scenarioOptions{
			Version: version, Destination: "/topic/" + ch, Messages: sentMessages,
		}).waitUntilFinished(t)
		for i, want := range sentMessages {
			got, err := sub.NextMsg(poll.Timeout)
			if err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			checkNATSMessage(t, i, got.Header, got.Data, want)
			if len(want.Headers) == 0 && got.Header != nil {
				t.Errorf("unexpected header block: %v", got.Header)
			}
			if got.Reply != "" {
				t.Errorf("unexpected reply subject %q", got.Reply)
			}
		}
	})
}

// TestNativeTopicPublisher checks that STOMP subscribers receive native messages, without any reserved headers that the
// publisher set.
func TestNativeTopicPublisher(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		nc, _ := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		consumer := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/topic/" + ch, AckMode: "auto", MessageCount: len(natsSampleMessages(c, version)),
		})
		consumer.waitForEvents(t, "ready", 1)
		for _, m := range natsSampleMessages(c, version) {
			msg := toNATSMessage(toSubject(ch), m)
			// Only the broker may set the following headers, so the forged values must not reach a STOMP client.
			msg.Header["message-id"] = []string{"forged"}
			msg.Header["redelivered"] = []string{"true"}
			msg.Header["Nats-Msg-Id"] = []string{"internal"}
			if err := nc.PublishMsg(msg); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		got := consumer.waitUntilFinished(t).filter("message", "consumer")
		checkSampleMessages(t, got, natsSampleMessages(c, version), "/topic/"+ch)
		for _, m := range got {
			for _, name := range []string{"redelivered", "Nats-Msg-Id", "nats-msg-id"} {
				if value, found := m.Headers[name]; found {
					t.Fatalf("header %s:%s reached a STOMP client", name, value)
				}
			}
			if m.Headers["message-id"] == "forged" {
				t.Fatal("a native publisher's message-id reached a STOMP client")
			}
		}
	})
}

// TestNativeQueuePublisher checks that STOMP consumers receive the messages that a JetStream client publishes to a
// queue.
func TestNativeQueuePublisher(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) {
		_, js := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		consumer := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/queue/" + ch, AckMode: "client-individual", MessageCount: len(natsSampleMessages(c, version)),
		})
		consumer.waitForEvents(t, "ready", 1) // The subscription has created the queue.
		for i, m := range natsSampleMessages(c, version) {
			ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
			ack, err := js.PublishMsg(ctx, toNATSMessage("stomp.queue."+toSubject(ch), m), jetstream.WithRetryAttempts(0))
			cancel()
			if err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			if want := rig.QueueStream(toSubject(ch)); ack.Stream != want {
				t.Fatalf("stored in stream %q, want %q", ack.Stream, want)
			}
		}
		got := consumer.waitUntilFinished(t).filter("message", "consumer")
		checkSampleMessages(t, got, natsSampleMessages(c, version), "/queue/"+ch)
		for _, m := range got {
			if redeliveredHeader, found := m.Headers["redelivered"]; found || m.Headers["x-delivery-count"] != "1" {
				t.Fatalf("a first delivery has redelivered:%q and x-delivery-count:%q", redeliveredHeader, m.Headers["x-delivery-count"])
			}
		}
	})
}

// TestNativeQueueConsumer checks that a JetStream client can consume from a queue that STOMP clients publish to.
func TestNativeQueueConsumer(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) {
		_, js := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		sentMessages := natsSampleMessages(c, version)
		c.start(t, srv, "publish", scenarioOptions{
			Version: version, Destination: "/queue/" + ch, Messages: sentMessages,
		}).waitUntilFinished(t)

		ctx, cancel := context.WithTimeout(t.Context(), 2*poll.Timeout)
		defer cancel()
		queueConsumer, err := js.Consumer(ctx, rig.QueueStream(toSubject(ch)), "stomp")
		if err != nil {
			t.Fatalf("the shared durable of stream %s: %v", rig.QueueStream(toSubject(ch)), err)
		}
		for receivedCount := 0; receivedCount < len(sentMessages); {
			batch, err := queueConsumer.Fetch(len(sentMessages)-receivedCount, jetstream.FetchMaxWait(poll.Timeout))
			if err != nil {
				t.Fatal(err)
			}
			for m := range batch.Messages() {
				checkNATSMessage(t, receivedCount, m.Headers(), m.Data(), sentMessages[receivedCount])
				if err := m.DoubleAck(ctx); err != nil {
					t.Fatal(err)
				}
				receivedCount++
			}
			if err := batch.Error(); err != nil {
				t.Fatalf("after %d messages: %v", receivedCount, err)
			}
		}

		// Publish one more message, which the native client will nack. A STOMP consumer must then receive that message,
		// marked as redelivered, and none of the messages that the native client has acked.
		if _, err := js.Publish(ctx, "stomp.queue."+toSubject(ch), []byte("requeued")); err != nil {
			t.Fatal(err)
		}
		m, err := queueConsumer.Next(jetstream.FetchMaxWait(poll.Timeout))
		if err != nil {
			t.Fatal(err)
		}
		consumer := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/queue/" + ch, AckMode: "client", MessageCount: 1,
		})
		consumer.waitForEvents(t, "ready", 1)
		if err := m.Nak(); err != nil {
			t.Fatal(err)
		}
		checkDeliveries(t, consumer.waitUntilFinished(t).filter("message", "consumer"), []string{"requeued"}, 2)
		info, err := queueConsumer.Info(ctx)
		if err != nil {
			t.Fatal(err)
		}
		if info.NumPending != 0 {
			t.Errorf("%d messages left in the queue, want none", info.NumPending)
		}
	})
}

// TestNativeCompeting checks that STOMP consumers of all libraries and a native consumer can share a queue's durable
// JetStream consumer.
func TestNativeCompeting(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	const messagesPerConsumer = 40
	_, js := natstest.Connect(t, srv.NATSURL)
	ch := uniqueChannel(t)
	var consumerSessions []*scenarioSession
	for _, c := range allClients {
		s := c.start(t, srv, "consume", scenarioOptions{
			Destination: "/queue/" + ch, AckMode: "client-individual", MessageCount: messagesPerConsumer,
			Headers: []headerPair{{"prefetch-count", "1"}},
		})
		s.waitForEvents(t, "ready", 1)
		consumerSessions = append(consumerSessions, s)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*poll.Timeout)
	defer cancel()
	queueConsumer, err := js.Consumer(ctx, rig.QueueStream(toSubject(ch)), "stomp")
	if err != nil {
		t.Fatal(err)
	}
	counter := newDeliveryCounter()
	nativeConsumerErr := make(chan error, 1)
	go func() { // The native consumer receives as many messages as each STOMP consumer.
		for range messagesPerConsumer {
			m, err := queueConsumer.Next(jetstream.FetchMaxWait(poll.Timeout))
			if err != nil {
				nativeConsumerErr <- err
				return
			}
			meta, err := m.Metadata()
			if err == nil {
				counter.add(m.Data(), meta.NumDelivered == 1)
				err = m.DoubleAck(ctx)
			}
			if err != nil {
				nativeConsumerErr <- err
				return
			}
		}
		nativeConsumerErr <- nil
	}()
	for n := range (len(allClients) + 1) * messagesPerConsumer {
		if _, err := js.Publish(ctx, "stomp.queue."+toSubject(ch), fmt.Append(nil, n)); err != nil {
			t.Fatal(err)
		}
	}
	if err := <-nativeConsumerErr; err != nil {
		t.Fatalf("the native consumer: %v", err)
	}
	for _, s := range consumerSessions {
		got := s.waitUntilFinished(t).filter("message", "consumer")
		for _, m := range got {
			counter.add(m.Body, m.Headers["redelivered"] != "true")
		}
	}
	counter.checkAllDelivered(t, (len(allClients)+1)*messagesPerConsumer)
}

// TestNativeWildcard checks that wildcard subscriptions receive native messages on matching topics, but no messages
// from queues or from internal NATS subjects.
func TestNativeWildcard(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, []string{"1.1", "1.2"}, func(t *testing.T, c clientLibrary, version string) {
		nc, js := natstest.Connect(t, srv.NATSURL)
		ch := uniqueChannel(t)
		multiLevelWildcardSub := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/topic/" + ch + "/>", AckMode: "auto", MessageCount: 3,
		})
		singleLevelWildcardSub := c.start(t, srv, "consume", scenarioOptions{
			Version: version, Destination: "/topic/" + ch + "/*/b", AckMode: "auto", MessageCount: 1,
		})
		multiLevelWildcardSub.waitForEvents(t, "ready", 1)
		singleLevelWildcardSub.waitForEvents(t, "ready", 1)
		ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
		defer cancel()
		_, err := js.Publish(ctx, "stomp.queue."+toSubject(ch)+".none", []byte("no such queue"))
		if err == nil || !errors.Is(err, jetstream.ErrNoStreamResponse) {
			t.Errorf("publishing to a queue that does not exist: %v, want no response", err)
		}
		for _, suffix := range []string{"a", "a.b", "a.b.c"} {
			if err := nc.Publish(toSubject(ch)+"."+suffix, []byte(suffix)); err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
		got := multiLevelWildcardSub.waitUntilFinished(t).filter("message", "consumer")
		checkBodies(t, got, []string{"a", "a.b", "a.b.c"})
		for i, want := range []string{"a", "a/b", "a/b/c"} {
			if got, want := got[i].Headers["destination"], "/topic/"+ch+"/"+want; got != want {
				t.Errorf("destination is %q, want %q", got, want)
			}
		}
		checkBodies(t, singleLevelWildcardSub.waitUntilFinished(t).filter("message", "consumer"), []string{"a.b"})
	})
}
