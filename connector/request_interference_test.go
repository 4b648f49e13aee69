package connector_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startOnExternalNATS starts a node on the NATS server at url, and waits until the node is ready.
func startOnExternalNATS(t *testing.T, url string, configure func(*connector.Config)) *rig.Server {
	t.Helper()
	s := rig.Start(t, func(c *connector.Config) {
		c.NATS = connector.DefaultConfig().NATS
		c.NATS.URL, c.NATS.Replicas = url, "1"
		configure(c)
	})
	poll.Until(t, s.Ready)
	return s
}

// startWithNATSPort starts a node with an embedded NATS server, and connects a native client to that server.
func startWithNATSPort(t *testing.T) (*rig.Server, *nats.Conn) {
	t.Helper()
	s := rig.Start(t, func(c *connector.Config) { c.NATS.Embedded.Listen = "127.0.0.1:0" })
	nc, _ := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
	return s, nc
}

// startEchoService starts a native responder that replies with the body of the request.
func startEchoService(t *testing.T, nc *nats.Conn, subject, queueGroup string) {
	t.Helper()
	_, err := nc.QueueSubscribe(subject, queueGroup, func(m *nats.Msg) { _ = m.Respond(m.Data) })
	if err == nil {
		err = nc.Flush()
	}
	if err != nil {
		t.Fatal(err)
	}
}

// connectRequester connects a client that is subscribed to /reply/r.
func connectRequester(t *testing.T, s *rig.Server) *rig.Client {
	t.Helper()
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("r", "/reply/r")
	return c
}

// expectReply sends a request and checks that its response is not an error.
func expectReply(t *testing.T, c *rig.Client, destination string) {
	t.Helper()
	c.Publish(destination, "x", "reply-to", "/reply/r", "timeout", "5000")
	if got := c.ExpectFrame("MESSAGE").Get("x-error"); got != "" {
		t.Fatalf("%s: got x-error %q, want a reply", destination, got)
	}
}

func TestSubscriberGroupTakesNoRequestsFromResponders(t *testing.T) {
	t.Parallel()
	s, nc := startWithNATSPort(t)
	subscriber, requester := rig.Connect(t, s.ListenerAddr("tcp")), connectRequester(t, s)
	for _, group := range []string{"stomp", "q"} {
		startEchoService(t, nc, "stomp.query."+group, group)
		subscriber.Subscribe(group, "/topic/>", "x-group", group)
		for range 30 {
			expectReply(t, requester, "/query/"+group)
		}
	}
}

func TestTopicGroupTakesNoMessagesFromAnExchangeGroup(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, nil)
	rig.Connect(t, s.ListenerAddr("tcp")).Subscribe("1", "/topic/>", "x-group", "workers")
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("1", "/exchange/logs/a", "x-group", "workers")
	for range 30 {
		c.Publish("/exchange/logs/a", "x")
		c.ExpectMessage("x")
	}
}

func TestStoringATopicLogsOneWarning(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, nil)
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("first", "/topic/shop/>", "durable", "true")
	c.Subscribe("same", "/topic/shop/>", "durable", "true")
	c.Subscribe("covered", "/topic/shop/stock", "durable", "true")
	c.Subscribe("last", "/topic/news", "durable", "true")
	poll.True(t, "the last warning is logged", func() bool { return strings.Contains(s.Log.String(), `"subjects":"news"`) })
	log := s.Log.String()
	if strings.Count(log, "topic stored for a durable subscription") != 2 || !strings.Contains(log, `"subjects":"shop.> shop"`) {
		t.Errorf("got the log\n%swant one warning for shop.> and one for news", log)
	}
}
