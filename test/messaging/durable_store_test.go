package messaging_test

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// floods lists ways in which eve sends several times the size of the store. Meanwhile alice has a backlog of 100 small
// messages on /topic/shared/alice. Her backlog is the oldest, and often has the most messages.
var floods = map[string]func(d *durableDeployment){
	"own topic": func(d *durableDeployment) {
		d.leaveSubscriptions("eve", "/topic/eve")
		d.send("eve", 200, 8<<10, "/topic/eve")
	},
	"virtual topic": func(d *durableDeployment) {
		d.leaveSubscriptions("eve", "/queue/Consumer.eve.VirtualTopic.eve")
		d.send("eve", 200, 8<<10, "/topic/VirtualTopic.eve")
	},
	"few large messages": func(d *durableDeployment) {
		d.leaveSubscriptions("eve", "/topic/eve")
		d.send("eve", 10, 100<<10, "/topic/eve")
	},
	"tiny messages": func(d *durableDeployment) {
		d.leaveSubscriptions("eve", "/topic/eve")
		d.send("eve", 6000, 1, "/topic/eve")
	},
	"many small subscriptions": func(d *durableDeployment) {
		var topics []string
		for i := range 20 {
			topics = append(topics, "/topic/eve/"+strconv.Itoa(i))
		}
		d.leaveSubscriptions("eve", topics...)
		d.send("eve", 200, 4<<10, topics...)
	},
	"wildcards that include the other topic": func(d *durableDeployment) {
		d.leaveSubscriptions("eve", "/topic/shared/>", "/topic/shared/*", "/topic/shared/alice")
		d.send("eve", 400, 4<<10, "/topic/shared/a", "/topic/shared/b")
	},
	"wildcards with a topic for each message": func(d *durableDeployment) {
		var topics []string
		for i := range tier.Pick(110, 200) { // Trimming takes several requests for each topic.
			topics = append(topics, "/topic/shared/"+strconv.Itoa(i))
		}
		d.leaveSubscriptions("eve", "/topic/shared/>", "/topic/shared/*")
		d.send("eve", len(topics), 4<<10, topics...)
	},
	"subscriber that never acks": func(d *durableDeployment) {
		c := d.connect("eve")
		subscribeDurably(c, "0", "/topic/shared/>", "ack", "client-individual", "prefetch-count", "1000", "receipt", "r")
		c.ExpectReceipt("r")
		for i := range 100 {
			c.Publish("/topic/shared/eve", paddedNumber(i, 8<<10))
			c.ExpectMessage(paddedNumber(i, 8<<10))
		}
	},
	"native publisher": func(d *durableDeployment) {
		d.leaveSubscriptions("eve", "/topic/eve")
		for range 200 {
			if err := d.nc.Publish("eve", make([]byte, 8<<10)); err != nil {
				d.Fatal(err)
			}
		}
		if _, err := d.js.Publish(d.Context(), "eve", nil); err != nil {
			d.Fatal(err)
		}
	},
}

// checkFlood checks that alice keeps her backlogs during a flood.
func checkFlood(d *durableDeployment, flood func(*durableDeployment)) {
	const queue, count, size = "/queue/Consumer.alice.VirtualTopic.alice", 100, 100
	d.leaveSubscriptions("alice", "/topic/shared/alice", queue)
	d.send("alice", count, size, "/topic/shared/alice")
	d.send("alice", count, size, "/topic/VirtualTopic.alice")
	flood(d)
	d.awaitSize(storeBytes)
	d.expectAll("alice", "0", "/topic/shared/alice", count, size)
	d.expectAll("alice", "1", queue, count, size)
}

// TestFullStoreKeepsSmallerBacklogs checks that a user who fills the store cannot evict the messages of another user's
// durable subscription or virtual-topic queue.
func TestFullStoreKeepsSmallerBacklogs(t *testing.T) {
	t.Parallel()
	run := func(group string, kind deploymentKind, configure func(*connector.Config), names ...string) {
		for _, name := range names {
			t.Run(group+"/"+name, func(t *testing.T) {
				t.Parallel()
				checkFlood(deployDurableStore(t, kind, configure), floods[name])
			})
		}
	}
	run("embedded", single, nil, slices.Collect(maps.Keys(floods))...)
	run("without logins", single, func(c *connector.Config) { c.Auth = connector.DefaultConfig().Auth }, "own topic", "virtual topic")
	run("two nodes", twoNodes, nil, "native publisher", "wildcards that include the other topic")
	run("cluster", externalCluster, nil, "subscriber that never acks")
	if tier.IsLong() {
		run("cluster", externalCluster, nil, "wildcards with a topic for each message")
	}
}

// TestLargestBacklogLosesItsOldestMessages checks what the owner of the largest backlog keeps, and that the loss is
// logged and counted.
func TestLargestBacklogLosesItsOldestMessages(t *testing.T) {
	t.Parallel()
	const count, size = 500, 2 << 10
	d := deployDurableStore(t, single, nil)
	d.leaveSubscriptions("eve", "/topic/eve")
	d.send("eve", count, size, "/topic/eve")
	d.awaitSize(storeBytes)
	keptCount, adminAddr := int(d.streamInfo().State.Msgs), d.nodes[0].ListenerAddr("admin")
	if keptCount*size < storeBytes*3/4 {
		t.Errorf("the store has only %d messages left", keptCount)
	}
	poll.Equal(t, "drops", func() (got, want any) {
		return rig.Metric(t, adminAddr, "natstomp_durable_drops_total"), strconv.Itoa(count - keptCount)
	})
	if got := rig.Metric(t, adminAddr, `natstomp_warnings{kind="durable_store_full"}`); got != "1" {
		t.Errorf("got %s warnings, want 1", got)
	}
	poll.True(t, "the log names the user", func() bool { return strings.Contains(d.nodes[0].Log.String(), `belongs to user \"eve\"`) })
	c := d.connect("eve")
	subscribeDurably(c, "0", "/topic/eve")
	for i := count - keptCount; i < count; i++ {
		c.ExpectMessage(paddedNumber(i, size))
	}
}

// TestSharedMessagesStayForOtherSubscriptions fills the store with a topic that both users subscribe to, followed by a
// topic of eve alone. The shared messages are her oldest, but must stay for alice.
func TestSharedMessagesStayForOtherSubscriptions(t *testing.T) {
	t.Parallel()
	for _, kind := range []deploymentKind{single, externalCluster} {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			const count, size = 50, 1 << 10
			d := deployDurableStore(t, kind, nil)
			d.leaveSubscriptions("alice", "/topic/shared")
			d.leaveSubscriptions("eve", "/topic/shared", "/topic/eve")
			d.send("alice", count, size, "/topic/shared")
			c := d.connect("eve")
			subscribeDurably(c, "0", "/topic/shared", "ack", "client-individual", "prefetch-count", "10")
			for i := range 10 {
				c.ExpectMessage(paddedNumber(i, size))
			}
			d.send("eve", 100, 8<<10, "/topic/eve")
			d.awaitSize(storeBytes)
			d.expectAll("alice", "0", "/topic/shared", count, size)
		})
	}
}

// TestUnackedMessageCountsWithLaterOnes lets eve ack all her messages but the first. The later ones cannot be deleted,
// so they must count towards her backlog, or alice would pay for them.
func TestUnackedMessageCountsWithLaterOnes(t *testing.T) {
	t.Parallel()
	checkFlood(deployDurableStore(t, single, nil), func(d *durableDeployment) {
		c := d.connect("eve")
		subscribeDurably(c, "0", "/topic/eve", "ack", "client-individual", "receipt", "r")
		c.ExpectReceipt("r")
		for i := range 100 {
			c.Publish("/topic/eve", paddedNumber(i, 8<<10))
			if f := c.ExpectMessage(paddedNumber(i, 8<<10)); i > 0 {
				c.SendWithReceipt("ACK", "id", f.Get("ack"))
			}
		}
	})
}

// TestAckedMessagesGoFirst sends several times the size of the store to a subscriber that keeps up. No backlog may lose
// a message.
func TestAckedMessagesGoFirst(t *testing.T) {
	t.Parallel()
	d := deployDurableStore(t, single, nil)
	checkFlood(d, func(d *durableDeployment) {
		c := d.connect("eve")
		subscribeDurably(c, "0", "/topic/shared/*/eve", "ack", "client-individual", "receipt", "r")
		c.ExpectReceipt("r")
		for i := range 200 {
			c.Publish("/topic/shared/"+strconv.Itoa(i%3)+"/eve", paddedNumber(i, 8<<10))
			c.SendWithReceipt("ACK", "id", c.ExpectMessage(paddedNumber(i, 8<<10)).Get("ack"))
		}
	})
	if log := d.nodes[0].Log.String(); strings.Contains(log, "durable_store_full") {
		t.Error("a backlog has lost messages")
	}
}

// TestBacklogOfSeveralOwnersIsDropped fills the store with messages that both users need.
func TestBacklogOfSeveralOwnersIsDropped(t *testing.T) {
	t.Parallel()
	const count, size = 300, 2 << 10
	d := deployDurableStore(t, single, nil)
	d.leaveSubscriptions("alice", "/topic/shared/a")
	d.leaveSubscriptions("eve", "/topic/shared/*")
	d.send("eve", count, size, "/topic/shared/a")
	d.awaitSize(storeBytes)
	if state := d.streamInfo().State; state.Bytes < storeBytes/2 || state.FirstSeq+state.Msgs != count+1 {
		t.Errorf("got %+v, want the newest messages", state)
	}
}

// backlogOf returns the number of messages in a user's subscriptions to a subject, or to all if it is empty.
func (d *durableDeployment) backlogOf(user, subject string) (count int) {
	s, err := d.js.Stream(d.Context(), durableStreamName)
	if err != nil {
		d.Fatal(err)
	}
	for info := range s.ListConsumers(d.Context()).Info() {
		if info.Config.Metadata["natstomp_identity"] == user && (subject == "" || info.Config.FilterSubject == subject) {
			count += info.NumAckPending + int(info.NumPending)
		}
	}
	return count
}

// TestExpiredMessagesDoNotCount lets most of the largest backlog expire after its size was measured.
func TestExpiredMessagesDoNotCount(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		d.leaveSubscriptions("alice", "/topic/alice")
		d.leaveSubscriptions("eve", "/topic/eve")
		d.send("eve", 9, 8<<10, "/topic/eve")
		d.send("alice", 50, 100, "/topic/alice")
		c := d.connect("alice")
		for range 20 {
			c.SendFrameWithReceipt(rig.Send("/topic/alice", paddedNumber(0, 8<<10), "expiration", "1000"))
		}
		poll.Equal(t, "alice's backlog", func() (got, want any) { return d.backlogOf("alice", "alice"), 50 })
		d.send("eve", 24, 8<<10, "/topic/eve")
		d.awaitSize(storeBytes)
		d.expectAll("alice", "0", "/topic/alice", 50, 100)
	})
}

// TestDeletedSubscriptionLeavesNoMessages deletes a subscription with a large backlog, and then fills the store. The
// other user must not pay for these messages.
func TestDeletedSubscriptionLeavesNoMessages(t *testing.T) {
	t.Parallel()
	const count, size = 100, 2 << 10
	d := deployDurableStore(t, single, nil)
	d.leaveSubscriptions("alice", "/topic/alice")
	d.leaveSubscriptions("eve", "/topic/eve")
	d.send("eve", count, size, "/topic/eve")
	d.connect("eve").SendWithReceipt("UNSUBSCRIBE", "id", "0", "durable-subscription-name", "0")
	d.send("alice", count, size, "/topic/alice")
	d.awaitSize(storeBytes)
	d.expectAll("alice", "0", "/topic/alice", count, size)
}

// TestSendWaitsForRoom makes the stream so small that a native publisher uses up its reserve. A SEND must then wait
// until room has been made.
func TestSendWaitsForRoom(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		d.leaveSubscriptions("alice", "/topic/alice")
		d.leaveSubscriptions("eve", "/topic/eve")
		cfg := d.streamInfo().Config
		cfg.MaxBytes = 2 * storeBytes
		if _, err := d.js.UpdateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		c := d.connect("alice")
		for i := range 3 {
			for err := error(nil); err == nil; {
				_, err = d.js.Publish(t.Context(), "eve", make([]byte, 16<<10))
			}
			c.SendFrameWithReceipt(rig.Send("/topic/alice", paddedNumber(i, 20<<10)))
		}
		d.expectAll("alice", "0", "/topic/alice", 3, 20<<10)
	})
}

// TestStreamThatDiscardsOldMessagesIsUpdated starts on an external server whose stream would delete its oldest
// messages.
func TestStreamThatDiscardsOldMessagesIsUpdated(t *testing.T) {
	t.Parallel()
	hasStream := false
	d := deployDurableStore(t, twoNodes, func(c *connector.Config) {
		if hasStream {
			return
		}
		hasStream = true
		_, js := natstest.Connect(t, c.NATS.URL)
		_, err := js.CreateStream(t.Context(), jetstream.StreamConfig{
			Name: durableStreamName, Subjects: []string{"_natstomp.durable_topics"}, Metadata: map[string]string{"natstomp_store": "1"},
			Retention: jetstream.InterestPolicy, Discard: jetstream.DiscardOld, MaxBytes: storeBytes,
		})
		if err != nil {
			t.Fatal(err)
		}
	})
	checkFlood(d, floods["own topic"])
}

// TestSustainedFlood sends several times the reserve as fast as possible, while another user sends with receipts.
func TestSustainedFlood(t *testing.T) {
	tier.Long(t)
	const maxBytes, count, size = 32 << 20, 16_000, 64 << 10
	for _, publisher := range []string{"STOMP", "native"} {
		t.Run(publisher, func(t *testing.T) {
			d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.MaxBytes = maxBytes })
			d.leaveSubscriptions("alice", "/topic/shared/alice")
			d.leaveSubscriptions("eve", "/topic/shared/>")
			alice, eve, body := d.connect("alice"), d.connect("eve"), make([]byte, size)
			floodResult := make(chan error, 1)
			go func() {
				var err error
				for i := 0; i < count && err == nil; i++ {
					if publisher == "STOMP" {
						err = eve.Send(rig.Send("/topic/shared/eve", body))
					} else if err = d.nc.Publish("shared.eve", body); err == nil && i%500 == 0 {
						_, err = d.nc.Request("shared.eve", nil, poll.Timeout) // NATS rejects more than 128 MiB in flight.
					}
				}
				floodResult <- err
			}()
			sentCount := 0
			for ; len(floodResult) == 0; sentCount++ {
				alice.SendFrameWithReceipt(rig.Send("/topic/shared/alice", paddedNumber(sentCount, 10)))
			}
			if err := <-floodResult; err != nil {
				t.Fatal(err)
			}
			d.awaitSize(maxBytes)
			d.expectAll("alice", "0", "/topic/shared/alice", sentCount, 10)
		})
	}
}
