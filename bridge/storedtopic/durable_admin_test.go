package storedtopic_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// newDurableManager creates two subscriptions to the subject "a" of a new stream. It returns a Manager and the key of
// the first subscription.
func newDurableManager(t *testing.T, node *bridgetest.Node) (*storedtopic.Manager, storedtopic.DurableKey) {
	t.Helper()
	s, err := node.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "TOPICS", Subjects: []string{"a"}})
	if err != nil {
		t.Fatal(err)
	}
	first, second := storedtopic.DurableKey{Stream: "TOPICS", Consumer: "d_1"}, storedtopic.DurableKey{Stream: "TOPICS", Consumer: "d_2"}
	for _, key := range []storedtopic.DurableKey{first, second} {
		cfg := jetstream.ConsumerConfig{Durable: key.Consumer, FilterSubject: "a", Metadata: map[string]string{storedtopic.NameKey: key.Consumer}}
		if _, err := s.CreateConsumer(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
	}
	return node.StoredTopics, first
}

func findDurable(t *testing.T, m *storedtopic.Manager, key storedtopic.DurableKey) *storedtopic.Durable {
	t.Helper()
	s, err := m.LookUpDurable(t.Context(), func(k storedtopic.DurableKey) bool { return k == key })
	if err != nil {
		t.Fatal(err)
	}
	return &s
}

// TestLastActive checks that the time starts at the creation, and follows deliveries and acks.
func TestLastActive(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	m, key := newDurableManager(t, node)
	if _, err := node.JS.Publish(t.Context(), "a", nil); err != nil {
		t.Fatal(err)
	}
	created := findDurable(t, m, key)
	if !created.LastActiveAt.Equal(created.CreatedAt) {
		t.Errorf("got %v, want the time of the creation, %v", created.LastActiveAt, created.CreatedAt)
	}
	c, err := node.JS.Consumer(t.Context(), key.Stream, key.Consumer)
	if err != nil {
		t.Fatal(err)
	}
	msg, err := c.Next(jetstream.FetchMaxWait(poll.Timeout))
	if err != nil {
		t.Fatal(err)
	}
	delivered := findDurable(t, m, key).LastActiveAt
	if err := msg.DoubleAck(t.Context()); err != nil {
		t.Fatal(err)
	}
	if acked := findDurable(t, m, key).LastActiveAt; !delivered.After(created.CreatedAt) || !acked.After(delivered) {
		t.Errorf("got %v, %v and %v, want ascending times", created.CreatedAt, delivered, acked)
	}
}

// TestOldestMessageFollowsAcks checks that a listing does not reuse the time of a message that has been acked. It also
// checks that a purge that runs out of time is reported as incomplete.
func TestOldestMessageFollowsAcks(t *testing.T) {
	t.Parallel()
	node := bridgetest.NewNode(t, nil)
	m, key := newDurableManager(t, node)
	for range 2 {
		if _, err := node.JS.Publish(t.Context(), "a", nil); err != nil {
			t.Fatal(err)
		}
	}
	if result, err := m.PurgeDurable(t.Context(), findDurable(t, m, key), 0, 0); result.Count != 0 || !result.HasMore || err != nil {
		t.Errorf("Purge: got %+v, %v", result, err)
	}
	c, err := node.JS.Consumer(t.Context(), key.Stream, key.Consumer)
	if err != nil {
		t.Fatal(err)
	}
	for range 2 {
		msg, err := c.Next(jetstream.FetchMaxWait(poll.Timeout))
		if err != nil {
			t.Fatal(err)
		}
		metadata, _ := msg.Metadata() // Every message of a consumer has metadata.
		listing, err := m.ListDurables(t.Context())
		if err != nil || len(listing.Subscriptions) != 2 || !listing.Subscriptions[0].OldestMessageAt.Equal(metadata.Timestamp) {
			t.Fatalf("got %+v, %v, want a message from %v", listing, err, metadata.Timestamp)
		}
		if err := msg.DoubleAck(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// TestListReadsLimitedBytes gives many subscriptions with different filters the same large message. A single listing
// must read that message for only some of the subscriptions. Later listings must cover the others.
func TestListReadsLimitedBytes(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		node := bridgetest.NewNode(t, nil)
		s, err := node.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "STORE", Subjects: []string{"x.>"}})
		const subscriptionCount = 21
		for i := 0; i < subscriptionCount && err == nil; i++ {
			filter := "x." + strings.NewReplacer("0", "a.", "1", "*.").Replace(fmt.Sprintf("%05b", i)) + "z"
			_, err = s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: fmt.Sprint("d_", i), FilterSubject: filter, Metadata: map[string]string{storedtopic.NameKey: "s"}})
		}
		if err == nil {
			_, err = node.JS.Publish(t.Context(), "x.a.a.a.a.a.z", make([]byte, 1<<20))
		}
		if err != nil {
			t.Fatal(err)
		}
		poll.True(t, "all subscriptions count the message", func() bool {
			count := uint64(0)
			for info := range s.ListConsumers(t.Context()).Info() {
				count += info.NumPending
			}
			return count == subscriptionCount
		})
		m, _ := newDurableManager(t, node)
		countKnownAges := func() (count int) {
			listing, err := m.ListDurables(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range listing.Subscriptions {
				if !s.OldestMessageAt.IsZero() {
					count++
				}
			}
			return count
		}
		if first, second := countKnownAges(), countKnownAges(); first == subscriptionCount || second != subscriptionCount {
			t.Errorf("the listings have %d and %d ages, want all %d only in the second", first, second, subscriptionCount)
		}
	})
}
