package bridge_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// atOnce is how long something may take that does not wait for a pull to expire, however busy the machine is.
const atOnce = 5 * time.Second

// listenToAll has a native client listen to every subject: then JetStream believes that each inbox is wanted.
func (g *rig) listenToAll() {
	g.t.Helper()
	sub, err := g.nc.SubscribeSync(">")
	if err == nil {
		err = sub.SetPendingLimits(-1, -1)
	}
	if err == nil {
		err = g.nc.Flush()
	}
	if err != nil {
		g.t.Fatal(err)
	}
}

// soon fails the test if f takes longer than what happens at once.
func soon(t *testing.T, what string, f func()) {
	t.Helper()
	begun := time.Now()
	if f(); time.Since(begun) > atOnce {
		t.Errorf("%s took %v", what, time.Since(begun))
	}
}

// TestIdleSubscriptionOverABrokenLinkBesideAWideFilter: the pull of before the outage is still there, and gets the next message.
func TestIdleSubscriptionOverABrokenLinkBesideAWideFilter(t *testing.T) {
	n := newRemote(t, externalServer(t), nil)
	n.listenToAll()
	c := newConsumer(10)
	s := n.subscribe("/queue/idle", c)
	defer func() { c.close(); s.Stop(c.takeHeld) }()
	n.untilPulls(1)
	for i := range 3 {
		before := n.Stats().Pulls
		n.link.Disconnect()
		n.noticed()
		n.link.Restore()
		n.untilPulls(before + 1)
		if err := n.send("/queue/idle", fmt.Sprint(i)); err != nil {
			t.Fatal(err)
		}
		soon(t, "a message after the outage", func() { c.want(t, fmt.Sprint(i)) })
	}
}

// TestExclusiveQueuePassesOnBesideAWideFilter: the pull of who has left is still there, and may get the queue once more.
func TestExclusiveQueuePassesOnBesideAWideFilter(t *testing.T) {
	for _, before := range []int{0, 1, 5} {
		t.Run(fmt.Sprint(before, " messages before"), func(t *testing.T) {
			g := newRig(t, policy(stream.Exclusive))
			g.listenToAll()
			first, second := newConsumer(20), newConsumer(20)
			s := g.subscribeWith("/queue/one", bridge.QueueOptions{}, first)
			g.stored("/queue/one", numbers(0, before)...)
			first.inOrder(t, 0, before-1)
			s2 := g.subscribeWith("/queue/one", bridge.QueueOptions{}, second)
			defer func() { second.close(); s2.Stop(second.takeHeld) }()
			first.close()
			s.Stop(first.takeHeld)
			g.stored("/queue/one", numbers(before, before+5)...)
			soon(t, "the change", func() {
				for range before + 5 {
					second.next(t)
				}
			})
		})
	}
}

// narrow is a consumer that finds no more room for what comes when it holds so many messages: others of its client were faster.
type narrow struct {
	*consumer
	room int
}

func (n *narrow) isFull() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.held) >= n.room
}

func (n *narrow) Credit(outstanding int) (messages, octets int) {
	if n.isFull() {
		return 0, 0
	}
	return n.consumer.Credit(outstanding)
}

func (n *narrow) DeliverQueue(tail []byte, d stream.Delivery) bool {
	return !n.isFull() && n.consumer.DeliverQueue(tail, d)
}

// TestFullSubscriptionOfAPrioritizedQueueBesideAWideFilter: what the first has no room for, though it had asked, is soon at the second.
func TestFullSubscriptionOfAPrioritizedQueueBesideAWideFilter(t *testing.T) {
	const room, messages = 10, 150
	g := newRig(t, policy(stream.Prioritized))
	g.listenToAll()
	low, high := newConsumer(messages), &narrow{newConsumer(64), room}
	s := g.subscribeWith("/queue/full", bridge.QueueOptions{}, low)
	hold := stream.Hold{Check: time.Second, Delay: func(stream.Delivery) time.Duration { return 0 }}
	before := g.Stats().Pulls
	s2, err := g.SubscribeQueue(g.route("/queue/full", router.Subscribe), message.View{Version: frame.V12}, 64, hold, bridge.QueueOptions{Priority: 5}, high)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		for _, end := range []func(){high.close, func() { s2.Stop(high.takeHeld) }, low.close, func() { s.Stop(low.takeHeld) }} {
			end()
		}
	}()
	g.untilPulls(before + 1)
	g.stored("/queue/full", numbers(0, messages)...)
	soon(t, "the rest", func() {
		for range messages - room {
			low.next(t)
		}
	})
}
