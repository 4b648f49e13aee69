package messaging_test

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// delayDirectGets makes the external server wait before it responds to each direct get from the store.
func (d *durableDeployment) delayDirectGets(delay time.Duration) {
	d.Helper()
	account, subject := d.servers[0].GlobalAccount(), "$JS.API.DIRECT.GET."+durableStreamName
	_, err := d.nc.Subscribe("intercepted", func(m *nats.Msg) {
		time.AfterFunc(delay, func() { _ = d.nc.PublishRequest("forwarded", m.Reply, m.Data) })
	})
	if err = errors.Join(err, d.nc.Flush(), account.AddMapping(subject, "intercepted"), account.AddMapping("forwarded", subject)); err != nil {
		d.Fatal(err)
	}
}

// TestSlowMeasurementOfFullStore fills the store of a busy server. Measuring the backlog takes many requests, which
// together outlast the timeout of one. That must neither fail a SEND, nor be repeated for each rejected one.
func TestSlowMeasurementOfFullStore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const delay = 500 * time.Millisecond
		d := deployDurableStore(t, external, nil)
		d.leaveSubscriptions("eve", "/topic/abandoned", "/topic/other")
		d.delayDirectGets(delay)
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
