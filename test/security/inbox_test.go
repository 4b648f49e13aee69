package security_test

import (
	"fmt"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestInboxSubscriberSeesNoDeliveries subscribes to the inboxes of NATS clients while STOMP clients read stored
// messages in every way. Only the reply to a query may appear there, because responders may be unable to publish
// elsewhere.
func TestInboxSubscriberSeesNoDeliveries(t *testing.T) {
	t.Parallel()
	for name, prefix := range map[string]string{"embedded": "_INBOX", "external": "_INBOX", "context": "_INBOX_team"} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			address := ""
			if name != "embedded" {
				address = natstest.Address(natstest.Start(t, &natsserver.Options{
					Host: "127.0.0.1", Port: -1, JetStream: true, JetStreamDomain: "hub", JetStreamMaxStore: 1 << 40,
				}))
			}
			s := rig.Start(t, func(cfg *connector.Config) {
				cfg.Destinations.Hosts, cfg.Destinations.DurableTopics = []string{"shop"}, []string{"/topic/news"}
				switch name {
				case "embedded":
					cfg.NATS.Embedded.Listen, cfg.Destinations.DurableTopics = "127.0.0.1:0", nil
				case "external":
					cfg.NATS.URL = "nats://" + address
				case "context":
					cfg.NATS.Context = rig.WriteFile(t, "context.json",
						fmt.Sprintf(`{"url": %q, "inbox_prefix": %q, "jetstream_domain": "hub"}`, address, prefix))
				}
			})
			poll.Until(t, s.Ready)
			host := "/"
			if name == "embedded" {
				address, host = s.Status().NATS.ClientAddress, "shop"
			}
			nc, _ := natstest.Connect(t, "nats://"+address)
			spy, err := nc.SubscribeSync(prefix + ".>")
			if err == nil {
				_, err = nc.Subscribe("stomp.query.q", func(m *nats.Msg) { _ = m.Respond([]byte("reply")) })
			}
			if err == nil {
				err = nc.Flush()
			}
			if err != nil {
				t.Fatal(err)
			}
			stompSpy := rig.Connect(t, s.ListenerAddr("tcp"))
			defer stompSpy.Close()
			stompSpy.Subscribe("1", "/topic/*/_inbox/>")
			stompSpy.Subscribe("2", "/reply/r")

			readStoredMessages(rig.Connect(t, s.ListenerAddr("tcp"), "host", host, "client-id", "app"))

			stompSpy.Publish("/topic/a/_inbox/b", "end")
			stompSpy.ExpectMessage("end")
			stompSpy.Publish("/query/q", "", "reply-to", "/reply/r")
			stompSpy.ExpectMessage("reply")
			m, err := spy.NextMsg(poll.Timeout)
			if err != nil {
				t.Fatal(err)
			}
			if string(m.Data) != "reply" {
				t.Errorf("the spy got %q on %s", m.Data, m.Subject)
			}
		}))
	}
}

// readStoredMessages sends and receives a message for each kind of subscription that reads from a stream.
func readStoredMessages(c *rig.Client) {
	defer c.Close() // The server would wait a second for the client when it stops.
	c.Subscribe("durable", "/topic/news", "durable", "true")
	c.Publish("/topic/news", "secret")
	c.ExpectMessage("secret")
	for _, tt := range []struct{ destination, header, value string }{
		{"/queue/plain", "ack", "auto"},
		{"/queue/dispatched", "selector", "color = 'red'"},
		{"/topic-store/replayed", "x-start", "first"},
		{"/queue/browsed", "browser", "true"},
	} {
		c.PublishWithReceipt(tt.destination, "secret", "color", "red")
		c.SendFrame(rig.Subscribe(tt.destination, tt.destination, tt.header, tt.value))
		c.ExpectMessage("secret")
	}
}
