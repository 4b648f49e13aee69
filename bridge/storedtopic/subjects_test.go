package storedtopic_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// storedSubjects returns the sorted subjects of a stream, without natstomp's internal subjects.
func storedSubjects(node *bridgetest.Node, stream string) []string {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil
	}
	if err != nil {
		node.T.Fatal(err)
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
	iterationCount := tier.Pick(1, 8)
	node := bridgetest.NewNode(t, nil)
	for round := range iterationCount {
		topic := fmt.Sprintf("/topic/load%d", round)
		exactTopicConsumer := bridgetest.NewConsumer(10 * publisherCount * messagesPerPublisher)
		id := storedtopic.DurableID{Name: fmt.Sprint(round)}
		sub := node.SubscribeDurable(topic+"/a", id, nil, exactTopicConsumer)
		liveSubscriber := node.SubscribeBodyCounter(topic + "/a")
		results := make(chan error, publisherCount*messagesPerPublisher)
		var wg sync.WaitGroup
		for p := range publisherCount {
			wg.Go(func() {
				for i := range messagesPerPublisher {
					node.SendQueue(node.NewSend(topic+"/a", fmt.Sprintf("%d-%d", p, i), bridge.SendOptions{}), func(err error) { results <- err })
				}
			})
		}
		wildcardConsumer := bridgetest.NewConsumer(1)
		wildcardSub := node.SubscribeDurable(topic+"/>", storedtopic.DurableID{Name: fmt.Sprint("wide", round)}, nil, wildcardConsumer)
		wg.Wait()
		for range publisherCount * messagesPerPublisher {
			if err := bridgetest.AwaitResult(t, "SendQueue", results); err != nil {
				t.Fatal(err)
			}
		}
		got := map[string]int{}
		for range publisherCount * messagesPerPublisher {
			_, body := exactTopicConsumer.NextMessage(t)
			got[body]++
		}
		for body, n := range got {
			if n != 1 {
				t.Errorf("round %d: message %s arrived %d times", round, body, n)
			}
		}
		poll.Equal(t, "deliveries to the non-durable subscriber", func() (got, want any) {
			liveSubscriber.Mu.Lock()
			defer liveSubscriber.Mu.Unlock()
			return len(liveSubscriber.CountByBody), publisherCount * messagesPerPublisher
		})
		liveSubscriber.Mu.Lock()
		for body, n := range liveSubscriber.CountByBody {
			if n != 1 {
				t.Errorf("round %d: the non-durable subscriber got %s %d times", round, body, n)
			}
		}
		liveSubscriber.Mu.Unlock()
		for _, pair := range []struct {
			c *bridgetest.Consumer
			s *stream.Subscription
		}{{exactTopicConsumer, sub}, {wildcardConsumer, wildcardSub}} {
			pair.c.Close()
			pair.s.Stop(pair.c.TakeUnacked)
		}
	}
}

// TestSubjectIsRemovedWithLastDurable checks that a subject is removed from the stream when no durable subscription
// needs it. SENDs that are in flight during the removal must still complete.
func TestSubjectIsRemovedWithLastDurable(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	consumer := bridgetest.NewConsumer(1)
	ids := map[string]storedtopic.DurableID{}
	for _, destination := range []string{"/topic/a/b", "/topic/a/>", "/topic/c"} {
		ids[destination] = storedtopic.DurableID{Name: destination}
		node.SubscribeDurable(destination, ids[destination], nil, consumer).Stop(consumer.TakeUnacked)
	}
	if got, want := storedSubjects(node, "DURABLE_TOPICS"), []string{"a.>", "c"}; !slices.Equal(got, want) {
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
			node.SendQueue(node.NewSend("/topic/c", "x", bridge.SendOptions{}), func(err error) { done <- err })
			if err := <-done; err != nil {
				senderResult <- err
				return
			}
		}
	}()
	// Add a non-durable subscriber, so that NATS never responds to a SEND with "no responders". Once the topic is no
	// longer stored, pending SENDs then get no response at all, and the bridge must complete them itself.
	liveSubscriber := node.SubscribeBodyCounter("/topic/c")
	deleteDurable(node, "/topic/c", ids["/topic/c"])
	poll.Equal(t, "subjects", func() (got, want any) {
		return strings.Join(storedSubjects(node, "DURABLE_TOPICS"), " "), "a.>"
	})
	node.MustSend("/topic/c", "after")
	close(stopSending)
	if err := bridgetest.AwaitResult(t, "sender", senderResult); err != nil {
		t.Error(err)
	}
	poll.Equal(t, "deliveries of the last message", func() (got, want any) {
		liveSubscriber.Mu.Lock()
		defer liveSubscriber.Mu.Unlock()
		return liveSubscriber.CountByBody["after"], 1
	})
	deleteDurable(node, "/topic/a/>", ids["/topic/a/>"])
	deleteDurable(node, "/topic/a/b", ids["/topic/a/b"])
	poll.Equal(t, "subjects", func() (got, want any) { return len(storedSubjects(node, "DURABLE_TOPICS")), 0 })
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
	durablesPerNode := tier.Pick(5, 15)
	srv := bridgetest.StartExternalNATS(t)
	var wg sync.WaitGroup
	var want []string
	for nodeIndex := range nodes {
		node := bridgetest.NewExternalNode(t, srv, nil)
		for i := range durablesPerNode {
			want = append(want, fmt.Sprintf("n%d.t%d", nodeIndex, i))
			wg.Go(func() {
				consumer := bridgetest.NewConsumer(1)
				sub, err := node.TrySubscribeDurable(fmt.Sprintf("/topic/n%d/t%d", nodeIndex, i), storedtopic.DurableID{Name: fmt.Sprint(nodeIndex, i)}, nil, consumer)
				if err != nil {
					t.Error(err)
					return
				}
				sub.Stop(consumer.TakeUnacked)
			})
		}
	}
	wg.Wait()
	node := bridgetest.NewExternalNode(t, srv, nil)
	slices.Sort(want)
	if got := storedSubjects(node.Node, "DURABLE_TOPICS"); !slices.Equal(got, want) {
		t.Errorf("got %d subjects %q, want %d", len(got), got, len(want))
	}
	if route := node.Route("/topic/n0/t0", router.Send); !node.IsStored(route) {
		t.Error("a new node does not know that the topic is stored")
	}
}

// TestConfiguredTopicsChange restarts a node with different lists of stored topics. The stream must keep the subjects
// that a durable subscription still needs. It must not take over the subjects of another stream.
func TestConfiguredTopicsChange(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	id, c := storedtopic.DurableID{Name: "n"}, bridgetest.NewConsumer(10)
	for _, tt := range []struct{ configuredTopics, wantStored []string }{
		{[]string{"news.>", "news", "prices"}, []string{"news", "news.>", "prices"}},
		{[]string{"prices"}, []string{"news.>", "prices"}},
		{[]string{"prices", "a.>"}, []string{"news.>", "prices"}},
	} {
		node := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.StoredTopics = tt.configuredTopics })
		if got := storedSubjects(node, "TOPICS"); !slices.Equal(got, tt.wantStored) {
			t.Errorf("configured %q: got %q, want %q", tt.configuredTopics, got, tt.wantStored)
		}
		sub := node.SubscribeDurable("/topic/news/*", id, nil, c)
		if err := node.Conn.Publish("news.eu", []byte("native")); err != nil {
			t.Fatal(err)
		}
		c.ExpectBodies(t, "native")
		node.AckAll(c)
		sub.Stop(c.TakeUnacked)
		node.SubscribeDurable("/topic/a/b", storedtopic.DurableID{Name: "other"}, nil, bridgetest.NewConsumer(1)).Stop(c.TakeUnacked)
		node.StopBridge() // Stop the node, so that it cannot add its configured topics back in the next round.
	}
	if _, err := bridgetest.NewNodeOnServer(t, srv, nil).TrySubscribeDurable("/topic/*/b", storedtopic.DurableID{Name: "wide"}, nil, c); !errors.Is(err, storedtopic.ErrDurableLeadingWildcard) {
		t.Errorf("got %v, want %v", err, storedtopic.ErrDurableLeadingWildcard)
	}
	bridgetest.NewNodeOnServer(t, srv, nil).SubscribeDurable("/topic/news/>", storedtopic.DurableID{Name: "more"}, nil, c).Stop(c.TakeUnacked)
}

// TestTopicStopsBeingStoredDuringOutage checks that pending SENDs to a topic that is no longer stored reach the live
// subscribers after the reconnect.
func TestTopicStopsBeingStoredDuringOutage(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewExternalNode(t, bridgetest.StartExternalNATS(t), nil)
		consumer := bridgetest.NewConsumer(1)
		node.SubscribeDurable("/topic/a", storedtopic.DurableID{Name: "n"}, nil, consumer).Stop(consumer.TakeUnacked)
		nativeSub := node.SubscribeNative("a")
		results := make(chan error, 10)
		node.Proxy.Disconnect()
		node.WaitDisconnected()
		node.SendNumberedMessages("/topic/a", 0, 3, results)
		for _, st := range node.Streams.KnownStreams() {
			st.SetSubjects(nil)
		}
		node.Proxy.Restore()
		bridgetest.ExpectSuccesses(t, results, 3)
		for i := range 3 {
			m, err := nativeSub.NextMsg(poll.Timeout)
			if err != nil || string(m.Data) != fmt.Sprint(i) {
				t.Fatalf("got %v, %v, want %d", m, err, i)
			}
		}
	})
}

// TestConfiguredTopicsSurviveStreamDeletion deletes the stream of the configured topics and then makes the node reload
// its list of stored subjects. The node must still store later SENDs to those topics.
func TestConfiguredTopicsSurviveStreamDeletion(t *testing.T) {
	t.Parallel()
	for name, triggerReload := range map[string]func(*testing.T, *bridgetest.Node){
		"for a durable subscription": func(_ *testing.T, node *bridgetest.Node) {
			consumer := bridgetest.NewConsumer(1)
			node.SubscribeDurable("/topic/other", storedtopic.DurableID{Name: "n"}, nil, consumer).Stop(consumer.TakeUnacked)
		},
		"after an outage": func(t *testing.T, node *bridgetest.Node) {
			t.Helper()
			node.Streams.NotifyReconnect(true)
			poll.True(t, "the stream is recreated without a SEND", func() bool { return slices.Equal(storedSubjects(node, "TOPICS"), []string{"news"}) })
		},
	} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			node := bridgetest.NewNode(t, func(cfg *bridge.Config) { cfg.StoredTopics = []string{"news"} })
			// With a subscriber, a SEND to the deleted stream gets no response at all, instead of a "no responders"
			// error.
			node.SubscribeBodyCounter("/topic/news")
			bubble.Settle() // Streams are told apart by their creation time.
			if err := node.JS.DeleteStream(t.Context(), "TOPICS"); err != nil {
				t.Fatal(err)
			}
			triggerReload(t, node)
			if !node.IsStored(node.Route("/topic/news", router.Send)) {
				t.Fatal("a SEND would get its RECEIPT without being stored")
			}
			node.MustSend("/topic/news", "kept")
			if storedCount, lostStreamCount := node.StreamMessageCount("TOPICS"), node.Stats().LostStreams; storedCount != 1 || lostStreamCount != 1 {
				t.Errorf("got %d messages and %d lost streams, want 1 and 1", storedCount, lostStreamCount)
			}
		}))
	}
}

// TestSubjectIsRemovedAfterNativeDeletion checks that a subject leaves the stream after a native client deletes the
// durable subscription's consumer.
func TestSubjectIsRemovedAfterNativeDeletion(t *testing.T) {
	t.Parallel()
	for name, runAfterDeletion := range map[string]func(*testing.T, *server.Server){
		"at startup": func(t *testing.T, srv *server.Server) {
			t.Helper()
			if got := storedSubjects(bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) { cfg.StoredTopics = []string{"a"} }), "TOPICS"); len(got) != 1 {
				t.Errorf("got %q, want the topic stored", got)
			}
		},
		"while running": func(*testing.T, *server.Server) {},
	} {
		t.Run(name, func(t *testing.T) {
			srv, c := bridgetest.StartNATS(t), bridgetest.NewConsumer(1)
			node := bridgetest.NewNodeOnServer(t, srv, func(cfg *bridge.Config) {
				if name == "while running" {
					sweepOften(cfg)
				}
			})
			node.SubscribeDurable("/topic/a", storedtopic.DurableID{Name: "n"}, nil, c).Stop(c.TakeUnacked)
			st, err := node.JS.Stream(t.Context(), "DURABLE_TOPICS")
			if err == nil {
				err = st.DeleteConsumer(t.Context(), <-st.ConsumerNames(t.Context()).Name())
			}
			if err != nil {
				t.Fatal(err)
			}
			runAfterDeletion(t, srv)
			poll.True(t, "the topic is no longer stored", func() bool { return len(storedSubjects(node, "DURABLE_TOPICS")) == 0 })
		})
	}
}

// TestForeignStreamKeepsItsSubjects checks that natstomp does not remove unused subjects from a stream named
// DURABLE_TOPICS if another application created that stream.
func TestForeignStreamKeepsItsSubjects(t *testing.T) {
	t.Parallel()
	srv := bridgetest.StartNATS(t)
	bridgetest.NewNodeOnServer(t, srv, nil).CreateStream("DURABLE_TOPICS", "a", "b")
	if got := storedSubjects(bridgetest.NewNodeOnServer(t, srv, nil), "DURABLE_TOPICS"); !slices.Equal(got, []string{"a", "b"}) {
		t.Errorf("got %q after a start, want a and b", got)
	}
}
