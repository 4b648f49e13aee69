package bridge_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/tier"
)

// bodyCounter is a TopicReceiver that counts its deliveries by body.
type bodyCounter struct {
	mu          sync.Mutex
	countByBody map[string]int
}

func (c *bodyCounter) DeliverTopic(frameTail []byte, _ bool, _ string) bool {
	_, body, _ := strings.Cut(string(frameTail), "\n\n")
	c.mu.Lock()
	c.countByBody[strings.TrimSuffix(body, "\x00\n")]++
	c.mu.Unlock()
	return true
}

// subscribeBodyCounter opens a non-durable subscription on a topic.
func (node *testNode) subscribeBodyCounter(destination string) *bodyCounter {
	node.t.Helper()
	c, subscribeResult := &bodyCounter{countByBody: map[string]int{}}, make(chan error, 1)
	sub := node.Topics.Subscribe(topic.SubscribeRequest{
		Route: node.route(destination, router.Subscribe), DeliveryOptions: message.DeliveryOptions{Version: frame.V12},
		Receiver: c, OnSubscribed: func(err error) { subscribeResult <- err },
	})
	node.t.Cleanup(sub.Close)
	if err := awaitResult(node.t, "SubscribeTopic", subscribeResult); err != nil {
		node.t.Fatal(err)
	}
	return c
}

// storedSubjects returns the sorted subjects of a stream, without natstomp's internal subjects.
func (node *testNode) storedSubjects(stream string) []string {
	node.t.Helper()
	st, err := node.js.Stream(node.t.Context(), stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		node.t.Fatal(err)
	}
	subjects := slices.DeleteFunc(st.CachedInfo().Config.Subjects, func(s string) bool { return strings.HasPrefix(s, "_natstomp.") })
	slices.Sort(subjects)
	return subjects
}

// TestSubjectsChangeUnderLoad replaces a stream's literal subject with a wildcard while messages are being sent. Every
// confirmed message must be stored exactly once, and non-durable subscribers must receive it exactly once.
//
// The test is not parallel. It keeps the processor busy, and its SENDs can time out if it has to share it.
func TestSubjectsChangeUnderLoad(t *testing.T) {
	const publisherCount, messagesPerPublisher = 4, 1_000
	iterationCount := tier.Pick(1, 3, 8)
	node := newTestNode(t, nil)
	for round := range iterationCount {
		topic := fmt.Sprintf("/topic/load%d", round)
		exactTopicConsumer := newFakeConsumer(10 * publisherCount * messagesPerPublisher)
		id := storedtopic.DurableID{Name: fmt.Sprint(round)}
		sub := node.subscribeDurable(topic+"/a", id, nil, exactTopicConsumer)
		liveSubscriber := node.subscribeBodyCounter(topic + "/a")
		results := make(chan error, publisherCount*messagesPerPublisher)
		var wg sync.WaitGroup
		for p := range publisherCount {
			wg.Go(func() {
				for i := range messagesPerPublisher {
					node.SendQueue(node.newSend(topic+"/a", fmt.Sprintf("%d-%d", p, i), bridge.SendOptions{}), func(err error) { results <- err })
				}
			})
		}
		wildcardConsumer := newFakeConsumer(1)
		wildcardSub := node.subscribeDurable(topic+"/>", storedtopic.DurableID{Name: fmt.Sprint("wide", round)}, nil, wildcardConsumer)
		wg.Wait()
		for range publisherCount * messagesPerPublisher {
			if err := awaitResult(t, "SendQueue", results); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]int{}
		for range publisherCount * messagesPerPublisher {
			_, body := exactTopicConsumer.nextMessage(t)
			got[body]++
		}
		for body, n := range got {
			if n != 1 {
				t.Errorf("round %d: message %s arrived %d times", round, body, n)
			}
		}
		poll.Equal(t, "deliveries to the non-durable subscriber", func() (got, want any) {
			liveSubscriber.mu.Lock()
			defer liveSubscriber.mu.Unlock()
			return len(liveSubscriber.countByBody), publisherCount * messagesPerPublisher
		})
		liveSubscriber.mu.Lock()
		for body, n := range liveSubscriber.countByBody {
			if n != 1 {
				t.Errorf("round %d: the non-durable subscriber got %s %d times", round, body, n)
			}
		}
		liveSubscriber.mu.Unlock()
		for _, pair := range []struct {
			c *fakeConsumer
			s *stream.Subscription
		}{{exactTopicConsumer, sub}, {wildcardConsumer, wildcardSub}} {
			pair.c.close()
			pair.s.Stop(pair.c.takeUnacked)
		}
	}
}

// TestSubjectIsRemovedWithLastDurable checks that a subject is removed from the stream when no durable subscription
// needs it. SENDs that are in flight during the removal must still complete.
func TestSubjectIsRemovedWithLastDurable(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newTestNode(t, nil)
	consumer := newFakeConsumer(1)
	ids := map[string]storedtopic.DurableID{}
	for _, destination := range []string{"/topic/a/b", "/topic/a/>", "/topic/c"} {
		ids[destination] = storedtopic.DurableID{Name: destination}
		node.subscribeDurable(destination, ids[destination], nil, consumer).Stop(consumer.takeUnacked)
	}
	if got, want := node.storedSubjects("DURABLE_TOPICS"), []string{"a.>", "c"}; !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	stopSending, senderResult := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			select {
			case <-stopSending:
				senderResult <- nil
				return
			default:
			}
			done := make(chan error, 1)
			start := time.Now()
			node.SendQueue(node.newSend("/topic/c", "x", bridge.SendOptions{}), func(err error) { done <- err })
			if err := <-done; err != nil || tier.IsLong() && time.Since(start) > 10*time.Second {
				senderResult <- fmt.Errorf("after %v: %w", time.Since(start), err)
				return
			}
		}
	}()
	// Add a non-durable subscriber, so that NATS never responds to a SEND with "no responders". Once the topic is no
	// longer stored, pending SENDs then get no response at all, and the bridge must complete them itself.
	liveSubscriber := node.subscribeBodyCounter("/topic/c")
	node.deleteDurable("/topic/c", ids["/topic/c"])
	poll.Equal(t, "subjects", func() (got, want any) {
		return strings.Join(node.storedSubjects("DURABLE_TOPICS"), " "), "a.>"
	})
	node.mustSend("/topic/c", "after")
	close(stopSending)
	if err := awaitResult(t, "sender", senderResult); err != nil {
		t.Error(err)
	}
	poll.Equal(t, "deliveries of the last message", func() (got, want any) {
		liveSubscriber.mu.Lock()
		defer liveSubscriber.mu.Unlock()
		return liveSubscriber.countByBody["after"], 1
	})
	node.deleteDurable("/topic/a/>", ids["/topic/a/>"])
	node.deleteDurable("/topic/a/b", ids["/topic/a/b"])
	poll.Equal(t, "subjects", func() (got, want any) { return len(node.storedSubjects("DURABLE_TOPICS")), 0 })
}

// TestNodesAddSubjectsConcurrently creates durable subscriptions on several nodes at the same time. Each node adds
// subjects to the same stream, and no update may overwrite another.
//
// The test is not parallel. The updates take turns holding a cluster-wide lock, and on a busy CPU the last update would
// time out.
func TestNodesAddSubjectsConcurrently(t *testing.T) {
	if tier.Race {
		t.Skip("nats-server 2.15.3 reads the stream's name without a lock when it creates a consumer during an update")
	}
	const nodes = 3
	durablesPerNode := tier.Pick(5, 5, 15)
	srv := startExternalNATS(t)
	var wg sync.WaitGroup
	var want []string
	for nodeIndex := range nodes {
		node := newExternalNode(t, srv, nil)
		for i := range durablesPerNode {
			want = append(want, fmt.Sprintf("n%d.t%d", nodeIndex, i))
			wg.Go(func() {
				consumer := newFakeConsumer(1)
				sub, err := node.trySubscribeDurable(fmt.Sprintf("/topic/n%d/t%d", nodeIndex, i), storedtopic.DurableID{Name: fmt.Sprint(nodeIndex, i)}, nil, consumer)
				if err != nil {
					t.Error(err)
					return
				}
				sub.Stop(consumer.takeUnacked)
			})
		}
	}
	wg.Wait()
	node := newExternalNode(t, srv, nil)
	slices.Sort(want)
	if got := node.storedSubjects("DURABLE_TOPICS"); !slices.Equal(got, want) {
		t.Errorf("got %d subjects %q, want %d", len(got), got, len(want))
	}
	if route := node.route("/topic/n0/t0", router.Send); !node.IsStored(route) {
		t.Error("a new node does not know that the topic is stored")
	}
}

// TestDropsAreCounted checks that messages evicted by the size limit while a durable subscription is detached are
// counted.
func TestDropsAreCounted(t *testing.T) {
	t.Parallel()
	const sentCount, maxBytes = 400, 64 << 10
	node := newTestNode(t, func(cfg *bridge.Config) {
		cfg.Store.MaxBytes = maxBytes
	})
	consumer := newFakeConsumer(sentCount)
	id := storedtopic.DurableID{Name: "away"}
	node.subscribeDurable("/topic/a", id, nil, consumer).Stop(consumer.takeUnacked)
	bodies := numberedBodies(0, sentCount)
	for i := range bodies {
		bodies[i] += strings.Repeat("x", 1_000)
	}
	node.mustSend("/topic/a", bodies...)
	// Trimming also drops delivered messages that are not acked, so it must finish before the subscription resumes.
	deliveredCount := 0
	poll.True(t, "the stream is within its limit", func() bool {
		s, err := node.js.Stream(t.Context(), "DURABLE_TOPICS")
		if err != nil {
			t.Fatal(err)
		}
		deliveredCount = int(s.CachedInfo().State.Msgs)
		return s.CachedInfo().State.Bytes <= maxBytes
	})
	sub := node.subscribeDurable("/topic/a", id, nil, consumer)
	defer func() {
		consumer.close()
		sub.Stop(consumer.takeUnacked)
	}()
	consumer.expectBodies(t, bodies[sentCount-deliveredCount:]...)
	poll.Equal(t, "dropped and delivered", func() (got, want any) { return int(node.Stats().DroppedDurableMessages) + deliveredCount, sentCount })
	if deliveredCount < 50 {
		t.Errorf("%d were delivered, want at least 50", deliveredCount)
	}
}

// TestConfiguredTopicsChange restarts a node with different lists of stored topics. The stream must keep the subjects
// that a durable subscription still needs. It must not take over the subjects of another stream.
func TestConfiguredTopicsChange(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	id, c := storedtopic.DurableID{Name: "n"}, newFakeConsumer(10)
	for _, tt := range []struct{ configuredTopics, wantStored []string }{
		{[]string{"news.>", "news", "prices"}, []string{"news", "news.>", "prices"}},
		{[]string{"prices"}, []string{"news.>", "prices"}},
		{[]string{"prices", "a.>"}, []string{"news.>", "prices"}},
	} {
		node := newNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.StoredTopics = tt.configuredTopics })
		if got := node.storedSubjects("TOPICS"); !slices.Equal(got, tt.wantStored) {
			t.Errorf("configured %q: got %q, want %q", tt.configuredTopics, got, tt.wantStored)
		}
		sub := node.subscribeDurable("/topic/news/*", id, nil, c)
		if err := node.nc.Publish("news.eu", []byte("native")); err != nil {
			t.Fatal(err)
		}
		c.expectBodies(t, "native")
		node.ackAll(c)
		sub.Stop(c.takeUnacked)
		node.subscribeDurable("/topic/a/b", storedtopic.DurableID{Name: "other"}, nil, newFakeConsumer(1)).Stop(c.takeUnacked)
		node.stopBridge() // Stop the node, so that it cannot add its configured topics back in the next round.
	}
	if _, err := newNodeOnServer(t, srv, nil).trySubscribeDurable("/topic/*/b", storedtopic.DurableID{Name: "wide"}, nil, c); !errors.Is(err, storedtopic.ErrDurableLeadingWildcard) {
		t.Errorf("got %v, want %v", err, storedtopic.ErrDurableLeadingWildcard)
	}
	newNodeOnServer(t, srv, nil).subscribeDurable("/topic/news/>", storedtopic.DurableID{Name: "more"}, nil, c).Stop(c.takeUnacked)
}

// TestTopicStopsBeingStoredDuringOutage checks that pending SENDs to a topic that is no longer stored reach the live
// subscribers after the reconnect.
func TestTopicStopsBeingStoredDuringOutage(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	node := newExternalNode(t, startExternalNATS(t), nil)
	consumer := newFakeConsumer(1)
	node.subscribeDurable("/topic/a", storedtopic.DurableID{Name: "n"}, nil, consumer).Stop(consumer.takeUnacked)
	nativeSub, err := node.nc.SubscribeSync("a")
	if err == nil {
		err = node.nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	results := make(chan error, 10)
	node.proxy.Disconnect()
	node.waitDisconnected()
	node.sendNumberedMessages("/topic/a", 0, 3, results)
	for _, st := range node.Streams.KnownStreams() {
		st.SetSubjects(nil)
	}
	node.proxy.Restore()
	expectSuccesses(t, results, 3)
	for i := range 3 {
		m, err := nativeSub.NextMsg(poll.Timeout)
		if err != nil || string(m.Data) != fmt.Sprint(i) {
			t.Fatalf("got %v, %v, want %d", m, err, i)
		}
	}
}

// TestConfiguredTopicsSurviveStreamDeletion deletes the stream of the configured topics and then makes the node reload
// its list of stored subjects. The node must still store later SENDs to those topics.
func TestConfiguredTopicsSurviveStreamDeletion(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	for name, triggerReload := range map[string]func(*testing.T, *testNode){
		"for a durable subscription": func(_ *testing.T, node *testNode) {
			consumer := newFakeConsumer(1)
			node.subscribeDurable("/topic/other", storedtopic.DurableID{Name: "n"}, nil, consumer).Stop(consumer.takeUnacked)
		},
		"after an outage": func(t *testing.T, node *testNode) {
			t.Helper()
			node.Streams.NotifyReconnect(true)
			poll.True(t, "the stream is recreated without a SEND", func() bool { return slices.Equal(node.storedSubjects("TOPICS"), []string{"news"}) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			node := newTestNode(t, func(cfg *bridge.Config) { cfg.StoredTopics = []string{"news"} })
			// With a subscriber, a SEND to the deleted stream gets no response at all, instead of a "no responders"
			// error.
			node.subscribeBodyCounter("/topic/news")
			if err := node.js.DeleteStream(t.Context(), "TOPICS"); err != nil {
				t.Fatal(err)
			}
			triggerReload(t, node)
			if !node.IsStored(node.route("/topic/news", router.Send)) {
				t.Fatal("a SEND would get its RECEIPT without being stored")
			}
			node.mustSend("/topic/news", "kept")
			if storedCount, lostStreamCount := node.streamMessageCount("TOPICS"), node.Stats().LostStreams; storedCount != 1 || lostStreamCount != 1 {
				t.Errorf("got %d messages and %d lost streams, want 1 and 1", storedCount, lostStreamCount)
			}
		})
	}
}

// TestSubjectIsRemovedAfterNativeDeletion checks that a subject leaves the stream after a native client deletes the
// durable subscription's consumer.
func TestSubjectIsRemovedAfterNativeDeletion(t *testing.T) {
	t.Parallel()
	for name, runAfterDeletion := range map[string]func(*testing.T, *server.Server){
		"at startup": func(t *testing.T, srv *server.Server) {
			t.Helper()
			if got := newNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.StoredTopics = []string{"a"} }).storedSubjects("TOPICS"); len(got) != 1 {
				t.Errorf("got %q, want the topic stored", got)
			}
		},
		"while running": func(*testing.T, *server.Server) {},
	} {
		t.Run(name, func(t *testing.T) {
			srv, c := startNATS(t), newFakeConsumer(1)
			node := newNodeOnServer(t, srv, func(cfg *bridge.Config) {
				if name == "while running" {
					cfg.DurableCheckInterval = shortPollInterval
				}
			})
			node.subscribeDurable("/topic/a", storedtopic.DurableID{Name: "n"}, nil, c).Stop(c.takeUnacked)
			st, err := node.js.Stream(t.Context(), "DURABLE_TOPICS")
			if err == nil {
				err = st.DeleteConsumer(t.Context(), <-st.ConsumerNames(t.Context()).Name())
			}
			if err != nil {
				t.Fatal(err)
			}
			runAfterDeletion(t, srv)
			poll.True(t, "the topic is no longer stored", func() bool { return len(node.storedSubjects("DURABLE_TOPICS")) == 0 })
		})
	}
}

// TestForeignStreamKeepsItsSubjects checks that natstomp does not remove unused subjects from a stream named
// DURABLE_TOPICS if another application created that stream.
func TestForeignStreamKeepsItsSubjects(t *testing.T) {
	t.Parallel()
	srv := startNATS(t)
	newNodeOnServer(t, srv, nil).createStream("DURABLE_TOPICS", "a", "b")
	if got := newNodeOnServer(t, srv, nil).storedSubjects("DURABLE_TOPICS"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got %q after a start, want a and b", got)
	}
}
