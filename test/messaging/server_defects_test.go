package messaging_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDropHeadAfterCompaction acks the end of a queue's first block, which makes the server compact it, and then drops
// the messages at its start. It uses the real clock, because the fake one would wait for the server's loop to end.
func TestDropHeadAfterCompaction(t *testing.T) {
	t.Parallel()
	const maxLength, keptCount = 100, 3
	n := deploy(t, single).nodes[0]
	arguments := []string{"x-max-length", fmt.Sprint(maxLength), "x-overflow", "drop-head"}
	sender, worker := n.connect(), n.connect()
	for i := range maxLength {
		sender.PublishWithReceipt("/queue/q", paddedNumber(i, 100_000), arguments...)
	}
	worker.Subscribe("1", "/queue/q", "ack", "client-individual", "prefetch-count", fmt.Sprint(maxLength))
	var ackIDs []string
	for range maxLength {
		ackIDs = append(ackIDs, worker.ExpectFrame("MESSAGE").Get("ack"))
	}
	for _, id := range slices.Backward(ackIDs[keptCount : maxLength-1]) {
		worker.SendWithReceipt("ACK", "id", id)
	}
	worker.SendWithReceipt("DISCONNECT")
	for i := range maxLength {
		sender.PublishWithReceipt("/queue/q", fmt.Sprint(i), arguments...)
	}
	reader := n.connect()
	reader.Subscribe("1", "/queue/q")
	for i := range maxLength {
		reader.ExpectMessage(fmt.Sprint(i))
	}
}

// TestExpiryDuringOutageKeepsUnackedMessages lets the third of four unacked messages expire while all nodes are down.
// The store is then purged by subject. Acking the fourth message must leave the second.
func TestExpiryDuringOutageKeepsUnackedMessages(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	const ttl, ackWait = 10 * time.Second, 30 * time.Second
	d := deployDurableStore(t, cluster, func(c *connector.Config) { c.Cluster.Token = strings.Repeat("t", 32) })
	attach := func() *rig.Client {
		c := d.connect("alice")
		subscribeDurably(c, "w", "/topic/t/*", "ack", "client-individual", "prefetch-count", "10", "receipt", "r")
		c.ExpectReceipt("r")
		return c
	}
	d.leaveSubscriptions("eve", "/topic/fill")
	c, sender := attach(), d.connect("eve")
	sender.PublishWithReceipt("/topic/t/a", "1")
	sender.PublishWithReceipt("/topic/t/a", "2")
	sender.PublishWithReceipt("/topic/t/a", "3", "expiration", fmt.Sprint(ttl.Milliseconds()))
	sender.PublishWithReceipt("/topic/t/a", "4")
	first := c.ExpectMessage("1")
	for _, body := range []string{"2", "3", "4"} {
		c.ExpectMessage(body)
	}
	c.SendWithReceipt("ACK", "id", first.Get("ack"))
	c.SendWithReceipt("DISCONNECT")
	for _, n := range d.nodes {
		n.js.Conn().Close()
		n.Stop()
	}
	time.Sleep(ttl)
	for _, n := range d.nodes {
		n.start()
	}
	for _, n := range d.nodes {
		n.awaitReady()
	}
	d.js = d.nodes[0].js
	d.send("eve", 13, fillSize, "/topic/fill")
	poll.UntilCleanedUp(t, 100*time.Second, func() error {
		if got := d.streamInfo().State.FirstSeq; got != 2 {
			return fmt.Errorf("the store starts at %d, want 2", got)
		}
		return nil
	})
	time.Sleep(ackWait + time.Second) // The purge has postponed the redeliveries.
	c = attach()
	c.ExpectMessage("2")
	c.SendWithReceipt("ACK", "id", c.ExpectMessage("4").Get("ack"))
	c.SendWithReceipt("DISCONNECT")
	time.Sleep(ackWait + time.Second) // The server then forgets the messages below its ack floor.
	attach().ExpectMessage("2")
}
