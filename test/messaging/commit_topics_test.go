package messaging_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// TestKillDuringCommitToTopics kills the node as soon as a live subscriber has the first message of a transaction.
func TestKillDuringCommitToTopics(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		destination   string
		subscriptions []string
		count         int
	}{
		"virtual topic":  {virtualTopic, []string{consumerQueue}, 800},
		"several topics": {"/topic/a,/topic/live,/topic/declared", []string{"/topic/a", "/topic/declared"}, 300},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := startProcess(t, "--destinations-stored-topics", "/topic/declared")
			c := p.connect()
			for _, destination := range tt.subscriptions {
				c.Subscribe(destination, destination, subscribeHeaders(destination)...)
			}
			c.SendWithReceipt("DISCONNECT")
			first, _, _ := strings.Cut(tt.destination, ",")
			live, bodies := rig.Connect(t, p.TCPAddr), numbered(strings.Repeat("x", 12<<10), tt.count)
			live.Subscribe("s", first)
			rig.Connect(t, p.TCPAddr).SendRaw(encodeTransaction(sends(tt.destination, bodies...)))
			live.ExpectMessage(bodies[0])
			p.crash()

			for _, destination := range tt.subscriptions {
				topic := strings.Replace(destination, consumerQueue, virtualTopic, 1)
				c := p.connect()
				c.PublishWithReceipt(topic, "end")
				c.SendFrame(rig.Subscribe(destination, destination, append([]string{"ack", "auto"}, subscribeHeaders(destination)...)...))
				for i, want := range append(bodies, "end") {
					if got := string(c.ExpectFrame("MESSAGE").Body); got != want {
						t.Fatalf("%s has %d of %d messages, and then %q", destination, i, tt.count, strings.TrimLeft(got, "x"))
					}
				}
				c.SendWithReceipt("DISCONNECT")
			}
		})
	}
}

// TestCommitsCompeteForTheLastRoom commits on several connections at once. The store has room for only one of the
// transactions, and the others must have no effect.
func TestCommitsCompeteForTheLastRoom(t *testing.T) {
	t.Parallel()
	const clientCount, count, size = 8, 150, storeBytes / 256
	test := func(t *testing.T, kind deploymentKind) {
		d := deployDurableStore(t, kind, nil)
		d.leaveSubscriptions("eve", consumerQueue)
		live := d.connect("eve")
		live.Subscribe("s", virtualTopic)
		var clients []*rig.Client
		for range clientCount {
			c := d.connect("alice")
			c.SendCommand("BEGIN", "transaction", "t")
			for i := range count {
				c.Publish(virtualTopic, paddedNumber(i, size), "transaction", "t")
			}
			c.ExpectIdle()
			clients = append(clients, c)
		}
		for _, c := range clients {
			c.SendCommand("COMMIT", "transaction", "t", "receipt", "r")
		}
		refused := slices.DeleteFunc(clients, func(c *rig.Client) bool { return c.ReadAny().Get("message") != storeFullText })
		if len(refused) != clientCount-1 {
			t.Fatalf("%d of %d transactions were refused", len(refused), clientCount)
		}
		for i := range count {
			live.ExpectMessage(paddedNumber(i, size))
		}
		live.ExpectIdle()
		d.expectAll("eve", "0", consumerQueue, count, size)
	}
	for _, kind := range []deploymentKind{single, external} {
		t.Run(string(kind), func(t *testing.T) { test(t, kind) })
	}
}

// TestCommitToTopicsWaitsForRoom lets the store lose its room after the node has checked it, as in a race with another
// node. The store must get the remaining messages later, and a live subscriber no second copy.
func TestCommitToTopicsWaitsForRoom(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, func(c *connector.Config) { c.Store.MaxBytes, c.Queues.DedupWindow = 0, 15*time.Second })
		d.leaveSubscriptions("eve", "/topic/a")
		live, c := d.connect("alice"), d.connect("eve")
		live.Subscribe("s", "/topic/a")
		bubble.Settle() // The node reads the stream again after the durable SUBSCRIBE, and must not see the limit.
		rig.UpdateStream(t, d.js, durableStreamName, func(cfg *jetstream.StreamConfig) { cfg.MaxBytes = 4 * fillSize })
		var frames []stompclient.Frame
		for i := range 5 {
			frames = append(frames, rig.Send("/topic/a", paddedNumber(i, fillSize)))
		}
		c.SendRaw(encodeTransaction(frames))
		c.ExpectReceipt("commit")
		if d.streamInfo().State.Msgs != 3 {
			t.Fatal("the node has noticed the limit in time, so there was no race")
		}
		time.Sleep(30 * time.Second) // The stream forgets the IDs of the stored messages.
		subscribeDurably(c, "0", "/topic/a")
		for _, f := range frames {
			c.ExpectMessage(string(f.Body))
			live.ExpectMessage(string(f.Body))
		}
		time.Sleep(10 * time.Second)
		c.ExpectIdle()
		live.ExpectIdle()
	})
}
