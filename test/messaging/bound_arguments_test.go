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

func TestArgumentsAreComparedWithStreamOfBoundSubject(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deploy(t, external, func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{{Destination: "/queue/jobs/", Subject: "jobs"}}
		})
		for name, maxAge := range map[string]time.Duration{"long": time.Hour, "short": time.Minute} {
			cfg := jetstream.StreamConfig{Name: name, Subjects: []string{"jobs." + name}, MaxAge: maxAge}
			if _, err := d.nodes[0].js.CreateStream(t.Context(), cfg); err != nil {
				t.Fatal(err)
			}
		}
		d.connect(0).PublishWithReceipt("/queue/jobs/long", "kept", "x-message-ttl", "3600000")
		const refusal = "x-message-ttl on SEND cannot be applied"
		d.connect(0).ExpectRefusal(rig.Send("/queue/jobs/short", "refused", "x-message-ttl", "3600000"), refusal)
		d.connect(0).ExpectRefusal(rig.Send("/queue/jobs/long", "refused", "x-message-ttl", "3600001"), refusal)
	})
}

// TestTopicAgeIsComparedWithItsStream uses two streams whose age limits differ from store.max_age.
func TestTopicAgeIsComparedWithItsStream(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deploy(t, external, func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{{Destination: "/topic-store/bound", Stream: "BOUND"}}
		})
		js := d.nodes[0].js
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "BOUND", MaxAge: time.Hour}); err != nil {
			t.Fatal(err)
		}
		d.connect(0).PublishWithReceipt("/topic-store/own", "first", "x-max-age", "7D")
		rig.UpdateStream(t, js, "STORE", func(cfg *jetstream.StreamConfig) { cfg.MaxAge = time.Hour })
		time.Sleep(time.Minute) // The node polls the stream.
		for _, topic := range []string{"/topic-store/bound", "/topic-store/own"} {
			d.connect(0).ExpectRefusal(rig.Send(topic, "refused", "x-max-age", "61m"), "x-max-age on SEND cannot be applied")
			d.connect(0).ExpectRefusal(rig.Subscribe("s", topic, "durable", "true", "x-message-ttl", "3600001"),
				"x-message-ttl on SUBSCRIBE cannot be applied")
			d.connect(0).PublishWithReceipt(topic, "kept", "x-max-age", "1h")
		}
	})
}
