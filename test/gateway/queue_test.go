package gateway_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

const orders = "stomp.queue.orders"

func TestPubAck(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	nc := s.Gateway(nats.NoReconnect())
	publish := func(subject string, headerPairs ...string) (*jetstream.PubAck, error) {
		return nc.JS.PublishMsg(t.Context(), rig.NATSMessage(subject, "", "job", headerPairs...))
	}
	expectAck := func(sequence uint64, isDuplicate bool, subject string, headerPairs ...string) {
		t.Helper()
		ack, err := publish(subject, headerPairs...)
		check(t, err)
		expectEqual(t, "PubAck", *ack, jetstream.PubAck{Stream: "natstomp", Sequence: sequence, Duplicate: isDuplicate})
	}
	expectAck(1, false, orders, "Nats-Msg-Id", "a", "x-max-length", "3", "x-overflow", "reject-publish")
	expectAck(2, false, orders, "Nats-Msg-Id", "b")
	expectAck(1, true, orders, "Nats-Msg-Id", "a")
	expectAck(3, false, orders)
	_, err := publish(orders)
	expectText(t, err, "queue full")
	nc.ExpectNoError()
	expectText(t, nc.TryPub(orders, "", "unconfirmed"), `Publish to "stomp.queue.orders": queue full`)
	expectText(t, s.Log.String(), "client.error")
	expectAck(1, false, "stomp.store.a")

	durable := s.Gateway(nats.UserInfo("ann", ""))
	sub := durable.Sub("events", "durable-subscription-name=audit")
	expectAck(1, false, "events", "Nats-Expected-Stream", "natstomp")
	check(t, durable.Expect(sub, "job").AckSync(nats.AckWait(poll.Timeout)))
	nc.Expect(nc.Sub("stomp.store.a", "x-start=first"), "job")
	for _, option := range []string{"Nats-Expected-Stream", "Nats-Expected-Last-Sequence", "Nats-TTL", "Nats-Rollup"} {
		_, err = publish("stomp.queue.other", option, "1")
		expectText(t, err, "header "+option+"; use the direct port")
	}
}

func TestRestOfJetStreamNamesTheDirectPort(t *testing.T) {
	t.Parallel()
	nc, ctx := start(t, nil).Gateway(nats.NoReconnect()), t.Context()
	expectError := func(_ any, err error) { t.Helper(); expectText(t, err, "direct port") }
	expectError(nc.JS.AccountInfo(ctx))
	expectError(nc.JS.CreateStream(ctx, jetstream.StreamConfig{Name: "A"}))
	expectError(nc.JS.Consumer(ctx, rig.QueueStream("orders"), "stomp"))
	expectError(nc.JS.KeyValue(ctx, "a"))
	expectError(nc.JS.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "a"}))
	expectError(nc.JS.ObjectStore(ctx, "a"))
	expectError(nc.JS.Publish(ctx, "$KV.a.b", nil))
	m, err := nc.Request("$JS.API.CONSUMER.MSG.NEXT.A.b", nil, poll.Timeout)
	check(t, err)
	expectText(t, m.Header.Get("Description"), "direct port")
}

func TestRetriesAreSharedWithSTOMP(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := start(t, func(cfg *connector.Config) { cfg.Queues.MaxDeliveries = 4 })
		nc, c := s.Gateway(), connectSTOMP(t, s)
		sentAt := time.Now()
		nc.Pub(orders, "", "poison")
		c.Subscribe("1", "/queue/orders", "ack", "client")
		c.SendWithReceipt("NACK", "id", c.ExpectMessage("poison").Get("ack"))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		c.Subscribe("dlq", "/queue/dlq.orders")

		sub := nc.Sub(orders, "workers")
		expectDelivery := func(count uint64, at time.Duration) *nats.Msg {
			t.Helper()
			m := nc.Expect(sub, "poison")
			meta, err := m.Metadata()
			check(t, err)
			expectEqual(t, "delivery", []any{meta.NumDelivered, meta.Sequence.Stream, meta.Timestamp.Unix(), time.Since(sentAt).Round(time.Second)},
				[]any{count, uint64(1), sentAt.Unix(), at})
			return m
		}
		check(t, expectDelivery(2, time.Second).Nak())
		check(t, expectDelivery(3, 3*time.Second).NakWithDelay(10*time.Second))
		check(t, expectDelivery(4, 13*time.Second).Nak())
		c.ExpectMessage("poison")

		nc.Pub(orders, "", "invalid")
		m := nc.Expect(sub, "invalid")
		expectText(t, nc.TryPub(m.Reply, "", "a result"), "header reply-to")
		check(t, m.Term())
		c.ExpectMessage("invalid")
		_, err := nc.Request(m.Reply, []byte("+ACK"), poll.Timeout)
		expectEqual(t, "second ack", err, nats.ErrNoResponders)
	})
}

func expectNothing(t *testing.T, sub *nats.Subscription, duration time.Duration) {
	t.Helper()
	_, err := sub.NextMsg(duration)
	expectEqual(t, "next message", err, nats.ErrTimeout)
}

func TestInProgress(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nc := start(t, func(cfg *connector.Config) { cfg.Queues.AckTimeout = 10 * time.Second }).Gateway()
		sub := nc.Sub(orders, "")
		nc.Pub(orders, "", "slow")
		m := nc.Expect(sub, "slow")
		for range 6 {
			expectNothing(t, sub, 8*time.Second)
			check(t, m.InProgress())
		}
		check(t, nc.Expect(sub, "slow").AckSync())
		expectNothing(t, sub, time.Minute)
	})
}

// TestSkippedMessageTimesOut has a pool of workers, one of which reports progress on a long job the whole time.
func TestSkippedMessageTimesOut(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nc := start(t, func(cfg *connector.Config) {
			cfg.Queues.AckTimeout, cfg.Queues.RedeliveryDelay = 10*time.Second, 0
		}).Gateway()
		sub, startedAt, held := nc.Sub(orders, ""), time.Now(), map[string]*nats.Msg{}
		time.Sleep(time.Second / 2) // Timeouts are checked at each full second.
		for _, body := range []string{"long", "skipped", "done"} {
			nc.Pub(orders, "", body)
			held[body] = nc.Expect(sub, body)
		}
		check(t, held["done"].Ack())
		for range 2 {
			expectNothing(t, sub, 4*time.Second)
			check(t, held["long"].InProgress())
		}
		nc.Expect(sub, "skipped")
		expectEqual(t, "time of the redelivery", time.Since(startedAt).Round(100*time.Millisecond), 11*time.Second)
	})
}

func TestInProgressKeepsPrefetchedMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		nc := start(t, func(cfg *connector.Config) { cfg.Queues.AckTimeout = 10 * time.Second }).Gateway()
		sub := nc.Sub(orders, "")
		nc.Pub(orders, "", "slow")
		nc.Pub(orders, "", "waiting")
		m := nc.Expect(sub, "slow")
		nc.Expect(sub, "waiting")
		for range 6 {
			expectNothing(t, sub, 8*time.Second)
			check(t, m.InProgress())
		}
	})
}

func TestQueueFeatures(t *testing.T) {
	t.Parallel()
	s := start(t, nil)
	nc, c := s.Gateway(), connectSTOMP(t, s)
	for _, priority := range []string{"1", "9", "5"} {
		nc.Pub("stomp.queue.ranked", "", priority, "priority", priority, "x-max-priority", "9")
	}
	ranked := nc.Sub("stomp.queue.ranked", "prefetch-count=1&selector=priority>1")
	check(t, nc.Expect(ranked, "9").Ack())
	check(t, nc.Expect(ranked, "5").Ack())

	grouped := nc.Sub("stomp.queue.grouped", "")
	for i := range 10 {
		nc.Pub("stomp.queue.grouped", "", strconv.Itoa(i), "JMSXGroupID", "a")
		check(t, nc.Expect(grouped, strconv.Itoa(i)).Ack())
		if i == 0 {
			c.Subscribe("1", "/queue/grouped")
		}
	}

	jobs, inbox := nc.Sub(orders, ""), nc.Sub("_INBOX.a", "")
	c.Publish("/queue/orders", "from STOMP", "reply-to", "/temp-queue/r")
	nc.Pub(nc.Expect(jobs, "from STOMP").Header.Get("reply-to"), "", "done")
	c.ExpectMessage("done")
	nc.Pub(orders, "", "from NATS", "reply-to", "_INBOX.a")
	c.Publish("/reply/"+nc.Expect(jobs, "from NATS").Header.Get("reply-to")[len("stomp.reply."):], "done")
	nc.Expect(inbox, "done")
}

func TestConsumerLeaves(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ subject, group string }{
		"plain": {orders, ""}, "dispatched": {orders, "x-priority=1"}, "wildcard": {"stomp.queue.*", ""},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			s := start(t, nil)
			leaving, other := s.Gateway(), s.Gateway()
			sub, held := leaving.Sub(tt.subject, tt.group), make([]*nats.Msg, 20)
			for i := range held {
				other.Pub(orders, "", strconv.Itoa(i))
				held[i] = leaving.Expect(sub, strconv.Itoa(i))
			}
			check(t, sub.Unsubscribe())
			bubble.Settle()
			otherSub, leftAt := other.Sub(orders, ""), time.Now()
			other.Pub(orders, "", "new")
			check(t, other.Expect(otherSub, "new").Ack())
			expectEqual(t, "delay of a new message", time.Since(leftAt).Round(time.Second), 0)

			for _, m := range held[:15] { // This takes longer than JetStream waits for an ack.
				expectNothing(t, otherSub, 4*time.Second)
				check(t, m.Ack())
			}
			lastAckAt := time.Now()
			for i := 15; i < 20; i++ {
				check(t, other.Expect(otherSub, strconv.Itoa(i)).Ack())
			}
			expectEqual(t, "delay of the requeue", time.Since(lastAckAt).Round(time.Second), 5*time.Second)
			check(t, held[19].Ack())
			leaving.ExpectNoError()
			expectEqual(t, "late AckSync", held[18].AckSync(), nats.ErrNoResponders)
			expectNothing(t, otherSub, time.Minute)
		}))
	}
}

func TestConsumerTakesOneMessage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := start(t, nil)
		nc, other := s.Gateway(), s.Gateway()
		sub := nc.Sub(orders, "")
		check(t, sub.AutoUnsubscribe(1))
		nc.Pub(orders, "", "1")
		nc.Pub(orders, "", "2")
		m, otherSub := nc.Expect(sub, "1"), other.Sub(orders, "")
		check(t, other.Expect(otherSub, "2").Ack())
		expectNothing(t, otherSub, time.Minute)
		check(t, m.Ack())
		nc.ExpectNoError()
		connections := s.Connections()
		expectEqual(t, "subscriptions", len(connections[0].Subscriptions)+len(connections[1].Subscriptions), 1)
		expectNothing(t, otherSub, time.Minute)
	})
}

// TestLateMaximum sends the maximum after a surplus message, and then a plain UNSUB as nats.js does.
func TestLateMaximum(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := start(t, nil)
		c, other := dialRaw(t, s.ListenerAddr("nats")), s.Gateway()
		other.Pub(orders, "", "wanted")
		other.Pub(orders, "", "surplus")
		c.send(quietConnect + "SUB " + orders + " 1\r\n")
		_, _, ackSubject := c.readMessage(strings.Fields(c.readLine()))
		c.readMessage(strings.Fields(c.readLine()))
		c.send("UNSUB 1 1\r\nUNSUB 1\r\n")
		otherSub := other.Sub(orders, "")
		expectNothing(t, otherSub, time.Minute)
		c.send("PUB " + ackSubject + " 0\r\n\r\n")
		other.Expect(otherSub, "surplus")
	})
}

func TestCloseAfterUnsubscribeIsNoCrash(t *testing.T) {
	t.Parallel()
	s := start(t, func(cfg *connector.Config) { cfg.Queues.MaxReturns = 1 })
	nc := s.Gateway()
	nc.Pub(orders, "", "job")
	for _, unsubscribes := range []bool{true, false} {
		worker := s.Gateway()
		sub := worker.Sub(orders, "")
		worker.Expect(sub, "job")
		if unsubscribes {
			check(t, sub.Unsubscribe())
		}
		worker.Close()
	}
	nc.Expect(nc.Sub("stomp.queue.dlq.orders", ""), "job")
}
