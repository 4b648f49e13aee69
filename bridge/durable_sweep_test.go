package bridge_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

func sweepOften(cfg *bridge.Config) { cfg.DurableCheckInterval = shortPollInterval }

// leaveDurable creates a durable subscription and detaches from it.
func (node *testNode) leaveDurable(name, destination string) { node.consumeDurable(name, destination) }

// consumeDurable attaches to a durable subscription, receives and acks the given messages, and detaches.
func (node *testNode) consumeDurable(name, destination string, bodies ...string) {
	node.t.Helper()
	c := newFakeConsumer(max(len(bodies), 1))
	sub := node.subscribeDurable(destination, storedtopic.DurableID{Name: name}, nil, c)
	c.expectBodies(node.t.(*testing.T), bodies...)
	if c.close(); len(bodies) > 0 {
		node.ackAll(c)
	}
	sub.Stop(c.takeUnacked)
}

func (node *testNode) durableStream() jetstream.Stream {
	node.t.Helper()
	s, err := node.js.Stream(node.t.Context(), "DURABLE_TOPICS")
	if err != nil {
		node.t.Fatal(err)
	}
	return s
}

// awaitStored waits until DURABLE_TOPICS has the given number of messages on each subject, and no others.
func (node *testNode) awaitStored(want map[string]uint64) {
	node.t.Helper()
	poll.Until(node.t, func() error {
		s, err := node.js.Stream(node.t.Context(), "DURABLE_TOPICS")
		if err != nil {
			return err
		}
		info, err := s.Info(node.t.Context(), jetstream.WithSubjectFilter(">"))
		if err == nil && !maps.Equal(info.State.Subjects, want) {
			err = fmt.Errorf("got the messages %v, want %v", info.State.Subjects, want)
		}
		return err
	})
}

// TestAckedDurableMessagesAreDeleted checks that a message stays until each subscription that matches it has acked it
// or is deleted. Two nodes delete at the same time.
func TestAckedDurableMessagesAreDeleted(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	node := newNodeOnServer(t, srv, sweepOften)
	node.leaveDurable("wildcard", "/topic/a/*")
	node.leaveDurable("x", "/topic/a/x")
	node.leaveDurable("idle", "/topic/a/idle")
	node.leaveDurable("b", "/topic/b")
	newNodeOnServer(t, srv, sweepOften)
	node.mustSend("/topic/b", "b1")
	node.mustSend("/topic/a/x", "x1", "x2", "x3")
	node.mustSend("/topic/a/y", "y1", "y2")

	node.consumeDurable("wildcard", "/topic/a/*", "x1", "x2", "x3", "y1", "y2")
	node.awaitStored(map[string]uint64{"b": 1, "a.x": 3})
	node.leaveDurable("late", "/topic/a/x") // This subscription neither receives nor keeps the stored messages.
	node.mustSend("/topic/a/x", "x4")
	node.consumeDurable("x", "/topic/a/x", "x1", "x2", "x3", "x4")
	node.awaitStored(map[string]uint64{"b": 1, "a.x": 1})
	node.consumeDurable("late", "/topic/a/x", "x4")
	if err := node.StoredTopics.DeleteDurable(router.Route{}, storedtopic.DurableID{Name: "wildcard"}); err != nil {
		t.Fatal(err)
	}
	node.awaitStored(map[string]uint64{"b": 1})
	node.consumeDurable("b", "/topic/b", "b1")
	node.awaitStored(nil)
}

// TestDeletionKeepsRequeuedMessagesInOrder disconnects with acked and unacked messages. A purge of the acked ones would
// delay the others until the ack wait ends.
func TestDeletionKeepsRequeuedMessagesInOrder(t *testing.T) {
	t.Parallel()
	node := newTestNode(t, sweepOften)
	node.leaveDurable("a", "/topic/a")
	node.leaveDurable("clock", "/topic/clock")
	node.mustSend("/topic/a", "1", "2", "3")
	resume := node.StoredTopics.PauseTrimming()
	c := newFakeConsumer(3)
	sub := node.subscribeDurable("/topic/a", storedtopic.DurableID{Name: "a"}, nil, c)
	c.expectBodies(t, "1", "2", "3")
	c.close()
	held := c.takeUnacked()
	if err := node.Streams.Ack(held[0]); err != nil {
		t.Fatal(err)
	}
	sub.Stop(func() []stream.Delivery { return held[1:] })
	resume()
	node.mustSend("/topic/a", "4")
	for range 2 { // Wait for a whole round.
		node.mustSend("/topic/clock", "tick")
		node.consumeDurable("clock", "/topic/clock", "tick")
		node.awaitStored(map[string]uint64{"a": 4})
	}
	node.consumeDurable("a", "/topic/a", "2", "3", "4")
	node.awaitStored(nil)
}

// TestDeletionOfManySubjects acks more subjects than one round can purge one by one. They share a wildcard with an idle
// subscription, or with one that needs an older message.
func TestDeletionOfManySubjects(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]map[string]uint64{"idle": nil, "offline": {"a.x": 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			node, bodies := newTestNode(t, sweepOften), numberedBodies(0, 700)
			node.leaveDurable("x", "/topic/a/x")
			if want != nil {
				node.mustSend("/topic/a/x", "kept")
			}
			node.leaveDurable("wildcard", "/topic/a/>")
			for i, body := range bodies {
				node.mustSend("/topic/a/"+strconv.Itoa(i), body)
			}
			node.consumeDurable("wildcard", "/topic/a/>", bodies...)
			node.awaitStored(want)
		})
	}
}

// interceptAPI passes the responses to a JetStream API subject through edit.
func interceptAPI(t *testing.T, srv *server.Server, nc *nats.Conn, api string, edit func(response []byte) []byte) {
	t.Helper()
	subject := "$JS.API." + api
	_, err := nc.Subscribe("intercepted."+api, func(m *nats.Msg) {
		if response, err := nc.Request("original."+api, m.Data, poll.Timeout); err == nil {
			_ = m.Respond(edit(response.Data))
		}
	})
	account := srv.GlobalAccount()
	if err = errors.Join(err, nc.Flush(), account.AddMapping("original."+api, subject), account.AddMapping(subject, "intercepted."+api)); err != nil {
		t.Fatal(err)
	}
}

// TestIncompleteListDeletesNothing gives the node the responses of a cluster in trouble. The messages of an offline
// subscription must stay.
func TestIncompleteListDeletesNothing(t *testing.T) {
	t.Parallel()
	replace := func(old, replacement string) func([]byte) []byte {
		return func(response []byte) []byte { return bytes.Replace(response, []byte(old), []byte(replacement), 1) }
	}
	respond := func(response string) func([]byte) []byte { return func([]byte) []byte { return []byte(response) } }
	const list, names, info = "CONSUMER.LIST.DURABLE_TOPICS", "CONSUMER.NAMES.DURABLE_TOPICS", "CONSUMER.INFO.DURABLE_TOPICS.offline"
	emptyList := respond(`{"total":0,"consumers":[]}`)
	for name, edits := range map[string]map[string]func([]byte) []byte{
		"the consumer has no leader": {list: emptyList, info: respond(`{"error":{"code":503,"err_code":10008}}`)},
		"its server is starting":     {list: emptyList, info: respond(`{"error":{"code":404,"err_code":10014}}`)},
		"it is listed without state": {list: respond(`{"total":1,"consumers":[{"config":{"filter_subject":"a"}}]}`)},
		"its leader is new":          {list: replace(`"num_ack_pending":1`, `"num_ack_pending":0`)},
		"the cluster's leader is outdated": {
			list: emptyList, names: emptyList, "STREAM.INFO.DURABLE_TOPICS": replace(`"num_replicas":1`, `"num_replicas":3`),
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := startNATS(t)
			node := newNodeOnServer(t, srv, sweepOften)
			node.leaveDurable("other", "/topic/b")
			s := node.durableStream()
			consumer, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "offline", FilterSubject: "b"})
			if err != nil {
				t.Fatal(err)
			}
			node.mustSend("/topic/b", "1", "2")
			node.consumeDurable("other", "/topic/b", "1", "2")
			if _, err := consumer.Next(); err != nil {
				t.Fatal(err)
			}
			resume := node.StoredTopics.PauseTrimming()
			var roundCount atomic.Int32
			for api, edit := range edits {
				interceptAPI(t, srv, node.nc, api, func(response []byte) []byte {
					if api == list {
						roundCount.Add(1)
					}
					return edit(response)
				})
			}
			resume()
			poll.True(t, "two rounds have ended", func() bool { return roundCount.Load() > 2 })
			node.awaitStored(map[string]uint64{"b": 2})
		})
	}
}

// TestSubscriptionCreatedDuringDeletion creates a subscription and sends to it after a round has listed the consumers.
func TestSubscriptionCreatedDuringDeletion(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	node := newNodeOnServer(t, srv, sweepOften)
	node.leaveDurable("old", "/topic/a")
	resume := node.StoredTopics.PauseTrimming()
	node.mustSend("/topic/a", "acked")
	node.consumeDurable("old", "/topic/a", "acked")
	var isCreated atomic.Bool
	interceptAPI(t, srv, node.nc, "CONSUMER.NAMES.DURABLE_TOPICS", func([]byte) []byte {
		if isCreated.Swap(true) {
			return []byte(`{"total":1,"consumers":["new"]}`)
		}
		_, err := node.js.CreateConsumer(t.Context(), "DURABLE_TOPICS", jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
		if _, sendErr := node.js.Publish(t.Context(), "a", []byte("needed")); errors.Join(err, sendErr) != nil {
			t.Error(err, sendErr)
		}
		return []byte(`{"total":0,"consumers":[]}`)
	})
	resume()
	poll.True(t, "only the later message is stored", func() bool {
		s, err := node.js.Stream(t.Context(), "DURABLE_TOPICS")
		return err == nil && s.CachedInfo().State.FirstSeq == 2 && s.CachedInfo().State.Msgs == 1
	})
}

// TestMessagesOnOneReplicaAreDeleted simulates a replica on which a crash has brought back an acked message. The
// stream's leader does not list it.
func TestMessagesOnOneReplicaAreDeleted(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	node := newNodeOnServer(t, srv, sweepOften)
	node.leaveDurable("a", "/topic/a")
	node.leaveDurable("b", "/topic/b")
	resume := node.StoredTopics.PauseTrimming()
	node.mustSend("/topic/b", "needed")
	node.mustSend("/topic/a", "acked")
	node.consumeDurable("a", "/topic/a", "acked")
	interceptAPI(t, srv, node.nc, "STREAM.INFO.DURABLE_TOPICS", func(response []byte) []byte {
		return []byte(strings.NewReplacer(`"num_replicas":1`, `"num_replicas":3`, `"a":1`, `"hidden":1`).Replace(string(response)))
	})
	resume()
	node.awaitStored(map[string]uint64{"b": 1})
}

// TestInterestRetentionIsReplaced starts a node on a stream with interest retention.
func TestInterestRetentionIsReplaced(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	limitStore := func(cfg *bridge.Config) { cfg.Store.MaxBytes = 1 << 20 }
	node := newNodeOnServer(t, srv, limitStore)
	node.leaveDurable("a", "/topic/a")
	node.mustSend("/topic/a", "1")
	node.stopBridge()
	config := func() jetstream.StreamConfig { return node.durableStream().CachedInfo().Config }
	old := config()
	old.Retention = jetstream.InterestPolicy
	if _, err := node.js.UpdateStream(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	newNodeOnServer(t, srv, limitStore).consumeDurable("a", "/topic/a", "1")
	if got := config(); got.Retention != jetstream.LimitsPolicy || got.MaxBytes != old.MaxBytes {
		t.Errorf("got %v and %d bytes, want limits retention and %d bytes", got.Retention, got.MaxBytes, old.MaxBytes)
	}
}

// TestUnannouncedTopicIsStored adds a topic to the stream as a node does that crashes before it tells the others. They
// must not keep confirming SENDs to that topic without waiting for the stream.
func TestUnannouncedTopicIsStored(t *testing.T) {
	t.Parallel()
	node := newNodeOnServer(t, startNATS(t), sweepOften)
	node.leaveDurable("n", "/topic/a")
	cfg := node.durableStream().CachedInfo().Config
	// The node's own announcement may still be on its way, and reveal the first change.
	for _, destination := range []string{"/topic/b", "/topic/c"} {
		route := node.route(destination, router.Send)
		cfg.Subjects = append(cfg.Subjects, route.Subject)
		if _, err := node.js.UpdateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		poll.True(t, "a SEND would get its RECEIPT without being stored", func() bool { return node.IsStored(route) })
	}
}

// TestOutdatedSubjectsAreIgnored gives a stream its previous configuration, as a new leader does that has missed the
// last change. The node must keep waiting for PubAcks, and must not build the next change on that configuration.
func TestOutdatedSubjectsAreIgnored(t *testing.T) {
	tier.Long(t) // The test waits for the publish timeout.
	t.Parallel()
	node := newExternalNode(t, startExternalNATS(t), nil)
	node.leaveDurable("a", "/topic/a")
	st := node.durableStream()
	node.leaveDurable("b", "/topic/b")
	if _, err := node.js.UpdateStream(t.Context(), st.CachedInfo().Config); err != nil {
		t.Fatal(err)
	}
	_, subscribeErr := node.trySubscribeDurable("/topic/c", storedtopic.DurableID{Name: "c"}, nil, newFakeConsumer(1))
	_, updateErr := node.StoredTopics.UpdateStream(t.Context(), "DURABLE_TOPICS", func(*jetstream.StreamInfo, *jetstream.StreamConfig) error { return nil })
	if !errors.Is(subscribeErr, stream.ErrTimeout) || !errors.Is(updateErr, stream.ErrTimeout) {
		t.Errorf("got %v and %v, want %v", subscribeErr, updateErr, stream.ErrTimeout)
	}
	if !node.IsStored(node.route("/topic/b", router.Send)) {
		t.Error("a SEND would get its RECEIPT without being stored")
	}
}
