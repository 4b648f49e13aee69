package gateway_test

import (
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestPublishesInARow mixes messages for several queues with others. Each keeps its place and its own result, and a
// flush waits for all of them.
func TestPublishesInARow(t *testing.T) {
	t.Parallel()
	s := start(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "x", Bindings: []connector.ExchangeBinding{
			{Key: "ok", To: []string{"/queue/a", "/queue/b"}},
			{Key: "full", To: []string{"/queue/a", "/queue/full"}},
		}}}
	})
	c, nc := connectSTOMP(t, s), s.Gateway(nats.NoReconnect())
	c.PublishWithReceipt("/queue/full", "first", "x-max-length", "1", "x-overflow", "reject-publish")
	const count = 20
	var acks []jetstream.PubAckFuture
	for i := range count {
		body := strconv.Itoa(i)
		check(t, nc.Publish("stomp.exchange.x.ok", []byte(body)))
		if i == count/2 {
			check(t, nc.Publish("stomp.exchange.x.full", []byte("rejected")))
		}
		ack, err := nc.JS.PublishMsgAsync(rig.NATSMessage("stomp.queue.c", "", body))
		check(t, err)
		acks = append(acks, ack)
	}
	expectText(t, nc.Sync(), `Publish to "stomp.exchange.x.full": queue full`)
	c.PublishWithReceipt("/queue/a,/queue/b,/queue/c", "end")
	for i, future := range acks {
		select {
		case ack := <-future.Ok():
			expectEqual(t, "sequence", ack.Sequence, uint64(i+1))
		case err := <-future.Err():
			t.Fatal(err)
		}
	}
	for _, queue := range []string{"/queue/a", "/queue/b", "/queue/c"} {
		c.Subscribe(queue, queue)
		for i := range count {
			c.ExpectMessage(strconv.Itoa(i))
		}
		c.ExpectMessage("end")
	}
}
