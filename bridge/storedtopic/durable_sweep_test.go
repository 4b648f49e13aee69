package storedtopic_test

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// sweepOften shortens the wait for a sweep. A test that pauses trimming cannot use the fake clock instead, because the
// pause holds a mutex.
func sweepOften(cfg *bridge.Config) { cfg.DurableCheckInterval = 20 * time.Millisecond }

// leaveDurable creates a durable subscription and detaches from it.
func leaveDurable(node *bridgetest.Node, name, destination string) {
	consumeDurable(node, name, destination)
}

// consumeDurable attaches to a durable subscription, receives and acks the given messages, and detaches.
func consumeDurable(node *bridgetest.Node, name, destination string, bodies ...string) {
	node.T.Helper()
	c := bridgetest.NewConsumer(max(len(bodies), 1))
	sub := node.SubscribeDurable(destination, storedtopic.DurableID{Name: name}, nil, c)
	c.ExpectBodies(node.T.(*testing.T), bodies...)
	if c.Close(); len(bodies) > 0 {
		node.AckAll(c)
	}
	sub.Stop(c.TakeUnacked)
}

func durableStream(node *bridgetest.Node) jetstream.Stream {
	node.T.Helper()
	s, err := node.JS.Stream(node.T.Context(), "DURABLE_TOPICS")
	if err != nil {
		node.T.Fatal(err)
	}
	return s
}

// awaitStored waits until DURABLE_TOPICS has the given number of messages on each subject, and no others.
func awaitStored(node *bridgetest.Node, want map[string]uint64) {
	node.T.Helper()
	poll.Until(node.T, func() error {
		s, err := node.JS.Stream(node.T.Context(), "DURABLE_TOPICS")
		if err != nil {
			return err
		}
		info, err := s.Info(node.T.Context(), jetstream.WithSubjectFilter(">"))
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
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, sweepOften)
	leaveDurable(node, "wildcard", "/topic/a/*")
	leaveDurable(node, "x", "/topic/a/x")
	leaveDurable(node, "idle", "/topic/a/idle")
	leaveDurable(node, "b", "/topic/b")
	bridgetest.NewNodeOnServer(t, srv, sweepOften)
	node.MustSend("/topic/b", "b1")
	node.MustSend("/topic/a/x", "x1", "x2", "x3")
	node.MustSend("/topic/a/y", "y1", "y2")

	consumeDurable(node, "wildcard", "/topic/a/*", "x1", "x2", "x3", "y1", "y2")
	awaitStored(node, map[string]uint64{"b": 1, "a.x": 3})
	leaveDurable(node, "late", "/topic/a/x") // This subscription neither receives nor keeps the stored messages.
	node.MustSend("/topic/a/x", "x4")
	consumeDurable(node, "x", "/topic/a/x", "x1", "x2", "x3", "x4")
	awaitStored(node, map[string]uint64{"b": 1, "a.x": 1})
	consumeDurable(node, "late", "/topic/a/x", "x4")
	if err := node.StoredTopics.DeleteDurable(router.Route{}, storedtopic.DurableID{Name: "wildcard"}); err != nil {
		t.Fatal(err)
	}
	awaitStored(node, map[string]uint64{"b": 1})
	consumeDurable(node, "b", "/topic/b", "b1")
	awaitStored(node, nil)
}

// TestDeletionKeepsRequeuedMessagesInOrder disconnects with acked and unacked messages. A purge of the acked ones would
// delay the others until the ack wait ends.
func TestDeletionKeepsRequeuedMessagesInOrder(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, sweepOften)
	leaveDurable(node, "a", "/topic/a")
	leaveDurable(node, "clock", "/topic/clock")
	node.MustSend("/topic/a", "1", "2", "3")
	resume := node.StoredTopics.PauseTrimming()
	c := bridgetest.NewConsumer(3)
	sub := node.SubscribeDurable("/topic/a", storedtopic.DurableID{Name: "a"}, nil, c)
	c.ExpectBodies(t, "1", "2", "3")
	c.Close()
	held := c.TakeUnacked()
	if err := node.Streams.Ack(held[0]); err != nil {
		t.Fatal(err)
	}
	sub.Stop(func() []stream.Delivery { return held[1:] })
	resume()
	node.MustSend("/topic/a", "4")
	for range 2 { // Wait for a whole round.
		node.MustSend("/topic/clock", "tick")
		consumeDurable(node, "clock", "/topic/clock", "tick")
		awaitStored(node, map[string]uint64{"a": 4})
	}
	consumeDurable(node, "a", "/topic/a", "2", "3", "4")
	awaitStored(node, nil)
}

// TestDeletionOfManySubjects acks more subjects than one round can purge one by one. They share a wildcard with an idle
// subscription, or with one that needs an older message.
func TestDeletionOfManySubjects(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]map[string]uint64{"idle": nil, "offline": {"a.x": 1}} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			node, bodies := bridgetest.NewNode(t, nil), bridgetest.NumberedBodies(0, 550)
			leaveDurable(node, "x", "/topic/a/x")
			if want != nil {
				node.MustSend("/topic/a/x", "kept")
			}
			leaveDurable(node, "wildcard", "/topic/a/>")
			for i, body := range bodies {
				node.MustSend("/topic/a/"+strconv.Itoa(i), body)
			}
			consumeDurable(node, "wildcard", "/topic/a/>", bodies...)
			awaitStored(node, want)
		}))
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
			srv := bridgetest.StartNATS(t)
			node := bridgetest.NewNodeOnServer(t, srv, sweepOften)
			leaveDurable(node, "other", "/topic/b")
			s := durableStream(node)
			consumer, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "offline", FilterSubject: "b"})
			if err != nil {
				t.Fatal(err)
			}
			node.MustSend("/topic/b", "1", "2")
			consumeDurable(node, "other", "/topic/b", "1", "2")
			if _, err := consumer.Next(); err != nil {
				t.Fatal(err)
			}
			resume := node.StoredTopics.PauseTrimming()
			var roundCount atomic.Int32
			for api, edit := range edits {
				interceptAPI(t, srv, node.Conn, api, func(response []byte) []byte {
					if api == list {
						roundCount.Add(1)
					}
					return edit(response)
				})
			}
			resume()
			poll.True(t, "two rounds have ended", func() bool { return roundCount.Load() > 2 })
			awaitStored(node, map[string]uint64{"b": 2})
		})
	}
}

func TestListNamesOfflineStreams(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, nil)
	interceptAPI(t, srv, node.Conn, "CONSUMER.LIST.DURABLE_TOPICS", func([]byte) []byte {
		return []byte(`{"missing":["` + storedtopic.ConsumerPrefix + `a","` + storedtopic.ConsumerPrefix + `b"]}`)
	})
	listing, err := node.StoredTopics.ListDurables(t.Context())
	if err != nil || listing.OfflineCount != 2 || !slices.Equal(listing.OfflineStreams, []string{"DURABLE_TOPICS"}) {
		t.Errorf("got %+v and error %v, want 2 offline subscriptions in DURABLE_TOPICS", listing, err)
	}
}

// TestSubscriptionCreatedDuringDeletion creates a subscription and sends to it after a round has listed the consumers.
func TestSubscriptionCreatedDuringDeletion(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, sweepOften)
	leaveDurable(node, "old", "/topic/a")
	resume := node.StoredTopics.PauseTrimming()
	node.MustSend("/topic/a", "acked")
	consumeDurable(node, "old", "/topic/a", "acked")
	var isCreated atomic.Bool
	interceptAPI(t, srv, node.Conn, "CONSUMER.NAMES.DURABLE_TOPICS", func([]byte) []byte {
		if isCreated.Swap(true) {
			return []byte(`{"total":1,"consumers":["new"]}`)
		}
		_, err := node.JS.CreateConsumer(t.Context(), "DURABLE_TOPICS", jetstream.ConsumerConfig{Durable: "new", DeliverPolicy: jetstream.DeliverNewPolicy})
		if _, sendErr := node.JS.Publish(t.Context(), "a", []byte("needed")); errors.Join(err, sendErr) != nil {
			t.Error(err, sendErr)
		}
		return []byte(`{"total":0,"consumers":[]}`)
	})
	resume()
	poll.True(t, "only the later message is stored", func() bool {
		s, err := node.JS.Stream(t.Context(), "DURABLE_TOPICS")
		return err == nil && s.CachedInfo().State.FirstSeq == 2 && s.CachedInfo().State.Msgs == 1
	})
}

// TestMessagesOnOneReplicaAreDeleted simulates a replica on which a crash has brought back an acked message. The
// stream's leader does not list it.
func TestMessagesOnOneReplicaAreDeleted(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	node := bridgetest.NewNodeOnServer(t, srv, sweepOften)
	leaveDurable(node, "a", "/topic/a")
	leaveDurable(node, "b", "/topic/b")
	resume := node.StoredTopics.PauseTrimming()
	node.MustSend("/topic/b", "needed")
	node.MustSend("/topic/a", "acked")
	consumeDurable(node, "a", "/topic/a", "acked")
	interceptAPI(t, srv, node.Conn, "STREAM.INFO.DURABLE_TOPICS", func(response []byte) []byte {
		return []byte(strings.NewReplacer(`"num_replicas":1`, `"num_replicas":3`, `"a":1`, `"hidden":1`).Replace(string(response)))
	})
	resume()
	awaitStored(node, map[string]uint64{"b": 1})
}

// TestInterestRetentionIsReplaced starts a node on a stream with interest retention.
func TestInterestRetentionIsReplaced(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	limitStore := func(cfg *bridge.Config) { cfg.Store.MaxBytes = 1 << 20 }
	node := bridgetest.NewNodeOnServer(t, srv, limitStore)
	leaveDurable(node, "a", "/topic/a")
	node.MustSend("/topic/a", "1")
	node.StopBridge()
	config := func() jetstream.StreamConfig { return durableStream(node).CachedInfo().Config }
	old := config()
	old.Retention = jetstream.InterestPolicy
	if _, err := node.JS.UpdateStream(t.Context(), old); err != nil {
		t.Fatal(err)
	}
	consumeDurable(bridgetest.NewNodeOnServer(t, srv, limitStore), "a", "/topic/a", "1")
	if got := config(); got.Retention != jetstream.LimitsPolicy || got.MaxBytes != old.MaxBytes {
		t.Errorf("got %v and %d bytes, want limits retention and %d bytes", got.Retention, got.MaxBytes, old.MaxBytes)
	}
}

// TestUnannouncedTopicIsStored adds a topic to the stream as a node does that crashes before it tells the others. They
// must not keep confirming SENDs to that topic without waiting for the stream.
func TestUnannouncedTopicIsStored(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		leaveDurable(node, "n", "/topic/a")
		cfg := durableStream(node).CachedInfo().Config
		// The node's own announcement may still be on its way, and reveal the first change.
		for _, destination := range []string{"/topic/b", "/topic/c"} {
			route := node.Route(destination, router.Send)
			cfg.Subjects = append(cfg.Subjects, route.Subject)
			if _, err := node.JS.UpdateStream(t.Context(), cfg); err != nil {
				t.Fatal(err)
			}
			poll.True(t, "a SEND would get its RECEIPT without being stored", func() bool { return node.IsStored(route) })
		}
	})
}

// TestOutdatedSubjectsAreIgnored gives a stream its previous configuration, as a new leader does that has missed the
// last change. The node must keep waiting for PubAcks, and must not build the next change on that configuration.
func TestOutdatedSubjectsAreIgnored(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		leaveDurable(node.Node, "a", "/topic/a")
		st := durableStream(node.Node)
		leaveDurable(node.Node, "b", "/topic/b")
		if _, err := node.JS.UpdateStream(t.Context(), st.CachedInfo().Config); err != nil {
			t.Fatal(err)
		}
		_, subscribeErr := node.TrySubscribeDurable("/topic/c", storedtopic.DurableID{Name: "c"}, nil, bridgetest.NewConsumer(1))
		_, updateErr := node.StoredTopics.UpdateStream(t.Context(), "DURABLE_TOPICS", func(*jetstream.StreamInfo, *jetstream.StreamConfig) error { return nil })
		if !errors.Is(subscribeErr, stream.ErrTimeout) || !errors.Is(updateErr, stream.ErrTimeout) {
			t.Errorf("got %v and %v, want %v", subscribeErr, updateErr, stream.ErrTimeout)
		}
		if !node.IsStored(node.Route("/topic/b", router.Send)) {
			t.Error("a SEND would get its RECEIPT without being stored")
		}
	})
}
