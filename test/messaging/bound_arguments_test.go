package messaging_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

func TestArgumentsThatKeepMoreThanBoundStreamAreRefused(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const orders = "/queue/orders"
		d := deploy(t, external, func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{{Destination: orders, Stream: "ORDERS", Consumer: "workers"}}
		})
		js := d.nodes[0].js
		s, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", MaxAge: time.Hour, MaxMsgs: 10, MaxBytes: 1000})
		if err == nil {
			_, err = s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "workers"})
		}
		if err != nil {
			t.Fatal(err)
		}
		for header, value := range map[string]string{
			"x-message-ttl": "3600001", "x-max-length": "11", "x-max-length-bytes": "1001", "x-overflow": "reject-publish",
		} {
			d.connect(0).ExpectRefusal(rig.Send(orders, "refused", header, value), header+" on SEND cannot be applied")
			d.connect(0).ExpectRefusal(rig.Subscribe("s", orders, header, value), header+" on SUBSCRIBE cannot be applied")
		}
		d.connect(0).ExpectRefusal(rig.Subscribe("s", orders, "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead"),
			"x-dead-letter-exchange on SUBSCRIBE cannot be applied")

		c := d.connect(0)
		c.PublishWithReceipt(orders, "first", "x-message-ttl", "3600000", "x-max-length", "10")
		d.connect(0).ExpectRefusal(rig.Send(orders, "refused", "x-max-length", "20"), "x-max-length")
		rig.UpdateStream(t, js, "ORDERS", func(cfg *jetstream.StreamConfig) { cfg.MaxMsgs = 20 })
		c.PublishWithReceipt(orders, "second", "x-max-length", "20")
		c.Subscribe("s", orders)
		expectMessages(c, "first second")
	})
}
