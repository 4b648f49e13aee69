package bridge_test

import (
	"errors"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
)

// keeping has NATS keep a topic for a durable subscription.
func (n *remote) keeping(topic string) {
	n.t.Helper()
	c := newConsumer(1)
	n.attach(topic, bridge.DurableID{Name: topic}, nil, c).Stop(c.takeHeld)
}

func topicStore(cfg *bridge.Config) { cfg.Store.Subjects = "stomp.store.>" }

// TestKeptTopicSentToWhileNATSIsAway: nobody has heard what could not be sent, so it is no repetition when it is sent.
func TestKeptTopicSentToWhileNATSIsAway(t *testing.T) {
	srv := externalServer(t)
	n, other := newRemote(t, srv, topicStore), newRemote(t, srv, topicStore)
	n.keeping("/topic/kept")
	plain := other.hear("/topic/kept")
	results := make(chan error, 10)
	n.begin("/topic/kept", 0, 1, results)
	all(t, results, 1)
	n.link.Disconnect()
	n.noticed()
	n.begin("/topic/kept", 1, 4, results)
	n.link.Restore()
	all(t, results, 3)
	for i := range 4 {
		eventually(t, "deliveries of message "+strconv.Itoa(i), func() (got, want any) {
			plain.mu.Lock()
			defer plain.mu.Unlock()
			return plain.got[strconv.Itoa(i)], 1
		})
	}
}

// TestKeptTopicIsSeldomRepeated: native subscribers see each repetition, so there is none for the moment that a PubAck may take.
func TestKeptTopicIsSeldomRepeated(t *testing.T) {
	n := newRemote(t, externalServer(t), topicStore)
	n.keeping("/topic/kept")
	native, err := n.nc.SubscribeSync("kept")
	if err == nil {
		err = n.nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
	results := make(chan error, 1)
	n.link.DropResponses()
	begun := time.Now()
	n.begin("/topic/kept", 0, 1, results)
	for range 2 {
		if _, err := native.NextMsg(patience); err != nil {
			t.Fatal(err)
		}
	}
	if after := time.Since(begun); after < 4*time.Second {
		t.Errorf("sent again after %v", after)
	}
	n.link.Disconnect()
	n.link.Restore()
	all(t, results, 1)
}

// TestConfirmationOverAnotherLink: that the server has handled all that came over a link says nothing of what went over the one before.
func TestConfirmationOverAnotherLink(t *testing.T) {
	n := newRemote(t, externalServer(t), nil)
	conn := n.broker.Data
	before := conn.Generation()
	if err := conn.Publish("x", nil); err != nil {
		t.Fatal(err)
	}
	n.link.Disconnect()
	n.noticed()
	n.link.Restore()
	eventually(t, "connected", func() (got, want any) { return conn.IsConnected(), true })
	results := make(chan error, 2)
	for link, want := range map[uint64]error{before: broker.ErrAway, conn.Generation(): nil} {
		conn.ConfirmAsync(link, func(err error) { results <- err })
		if err := outcome(t, "ConfirmAsync", results); !errors.Is(err, want) {
			t.Errorf("link %d: got %v, want %v", link, err, want)
		}
	}
}
