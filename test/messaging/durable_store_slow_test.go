package messaging_test

import (
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// intercept passes each JetStream request of one kind about the store to handle. The server gets it if handle calls
// forward.
func (d *durableDeployment) intercept(kind string, handle func(m *nats.Msg, forward func())) {
	d.Helper()
	account, subject := d.servers[0].GlobalAccount(), "$JS.API."+kind+"."+durableStreamName
	intercepted, forwarded := "intercepted."+kind, "forwarded."+kind
	_, err := d.nc.Subscribe(intercepted, func(m *nats.Msg) {
		handle(m, func() { _ = d.nc.PublishRequest(forwarded, m.Reply, m.Data) })
	})
	if err = errors.Join(err, d.nc.Flush(), account.AddMapping(subject, intercepted), account.AddMapping(forwarded, subject)); err != nil {
		d.Fatal(err)
	}
}

// delay makes the external server wait before it responds to each request of one kind.
func (d *durableDeployment) delay(kind string, delay time.Duration) {
	d.Helper()
	d.intercept(kind, func(_ *nats.Msg, forward func()) { time.AfterFunc(delay, forward) })
}

// TestSlowMeasurementOfFullStore fills the store of a busy server. Measuring the backlog takes many requests, which
// together outlast the timeout of one. That must neither fail a SEND, nor be repeated for each rejected one.
func TestSlowMeasurementOfFullStore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const delay = 500 * time.Millisecond
		d := deployDurableStore(t, external, nil)
		d.leaveSubscriptions("eve", "/topic/abandoned", "/topic/other")
		d.delay("DIRECT.GET", delay)
		d.fillStore(d.connect("eve"), "/topic/abandoned", nil)

		start := time.Now()
		d.connect("eve").ExpectRefusal(rig.Send("/topic/abandoned", paddedNumber(0, fillSize)), storeFullText)
		d.send("alice", 1, 1<<10, "/topic/other")
		if elapsed := time.Since(start); elapsed >= delay {
			t.Errorf("the next SENDs took %s, want them to use the last measurement", elapsed)
		}
		d.expectAll("eve", "1", "/topic/other", 1, 1<<10)
	})
}

// TestManyBacklogsInFullStore measures so many backlogs that their requests would outlast nats.publish_timeout if they
// ran one after another.
func TestManyBacklogsInFullStore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, external, nil)
		topics := make([]string, 48)
		for i := range topics {
			topics[i] = fmt.Sprint("/topic/small-", i)
		}
		d.leaveSubscriptions("alice", topics...)
		d.leaveSubscriptions("eve", "/topic/abandoned")
		d.send("alice", 16*len(topics), 8, topics...)
		d.delay("DIRECT.GET", 50*time.Millisecond)

		start := time.Now()
		d.fillStore(d.connect("eve"), "/topic/abandoned", nil)
		d.send("alice", 1, 1<<10, topics[0])
		if elapsed := time.Since(start); elapsed >= 15*time.Second {
			t.Errorf("the SENDs took %s, want less than nats.publish_timeout", elapsed)
		}
	})
}

// TestSendsShareSlowRound lets SENDs arrive while others wait for the trimmer. Those that have waited must not end the
// round of all.
func TestSendsShareSlowRound(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, external, nil)
		d.leaveSubscriptions("eve", "/topic/abandoned")
		d.fillStore(d.connect("eve"), "/topic/abandoned", nil)
		d.delay("CONSUMER.LIST", 1500*time.Millisecond)

		var senders []*rig.Client
		start := time.Now()
		for range 8 {
			c := d.connect("alice")
			c.Publish("/topic/abandoned", paddedNumber(0, fillSize), "receipt", "r")
			senders = append(senders, c)
			time.Sleep(300 * time.Millisecond)
		}
		for _, c := range senders {
			if f := c.ReadAny(); f.Get("message") != storeFullText {
				t.Errorf("got %s, want the ERROR %q", f, storeFullText)
			}
		}
		if elapsed := time.Since(start); elapsed >= 15*time.Second {
			t.Errorf("the SENDs took %s, want less than nats.publish_timeout", elapsed)
		}
	})
}

// TestFailedRoundKeepsReserve checks that an abandoned subscription cannot take the room of the other topics while the
// subscriptions cannot be listed.
func TestFailedRoundKeepsReserve(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, external, nil)
		d.leaveSubscriptions("eve", "/topic/abandoned", "/topic/other")
		d.fillStore(d.connect("eve"), "/topic/abandoned", nil)
		var failureCount atomic.Int32
		d.intercept("CONSUMER.LIST", func(m *nats.Msg, _ func()) {
			failureCount.Add(1)
			_ = m.Respond([]byte(`{"error": {"code": 500, "err_code": 10051, "description": "failure"}}`))
		})

		d.connect("eve").ExpectRefusal(rig.Send("/topic/abandoned", paddedNumber(0, 4<<10)), storeFullText)
		d.send("alice", 1, 4<<10, "/topic/other")
		if failureCount.Load() == 0 {
			t.Error("no round has failed")
		}
	})
}
