package dispatch

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
)

// newIdleDispatcher returns a dispatcher of a single node with one consumer and an open pull.
func newIdleDispatcher(t *testing.T) (*dispatcher, *testChooser) {
	c := newTestChooser(t)
	c.subscribe("a", 1, Options{})
	d := &dispatcher{chooser: c.chooser, node: New(Config{Broker: &broker.Broker{}})}
	d.ackWait, d.pullCount = broker.DefaultAckWait, 1
	return d, c
}

func TestOnlyIdleDispatcherTicksRarely(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*dispatcher, *testChooser)
		want   time.Duration
	}{
		"idle":            {func(*dispatcher, *testChooser) {}, idleTickInterval},
		"waiting message": {func(_ *dispatcher, c *testChooser) { c.send(1, "n=1") }, tickInterval},
		"held message":    {func(_ *dispatcher, c *testChooser) { c.send(1, "n=1"); c.expect("a1") }, tickInterval},
		"set aside":       {func(d *dispatcher, _ *testChooser) { d.setAsideBatches = []*setAsideBatch{{}} }, tickInterval},
		"no consumer":     {func(d *dispatcher, _ *testChooser) { d.leave("a") }, tickInterval},
		"no pull":         {func(d *dispatcher, _ *testChooser) { d.pullCount = 0 }, tickInterval},
		"peer":            {func(d *dispatcher, _ *testChooser) { d.node.hasSeenPeer.Store(true) }, tickInterval},
		"short ack wait":  {func(d *dispatcher, _ *testChooser) { d.ackWait = time.Second }, time.Second / 8},
	} {
		d, c := newIdleDispatcher(t)
		if tt.change(d, c); d.maxTickInterval() != tt.want {
			t.Errorf("%s: got %v, want %v", name, d.maxTickInterval(), tt.want)
		}
	}
}

func TestSilentConsumerTimesOut(t *testing.T) {
	for hasPeer, timeout := range map[bool]time.Duration{true: consumerTimeout, false: consumerTimeout + idleHeartbeatInterval} {
		d, _ := newIdleDispatcher(t)
		d.node.hasSeenPeer.Store(hasPeer)
		d.now = d.consumers["a"].lastRequestAt.Add(timeout)
		if d.tick(); len(d.consumers) != 1 {
			t.Errorf("the consumer was dropped within %v", timeout)
		}
		d.now = d.now.Add(time.Second)
		if d.tick(); len(d.consumers) != 0 {
			t.Errorf("the consumer was kept after %v", timeout)
		}
	}
}
