package connector_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nats.go/micro"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startWithDirectClient starts a single node and connects a native client to its NATS port.
func startWithDirectClient(t *testing.T) (*rig.Server, *nats.Conn, jetstream.JetStream) {
	t.Helper()
	s := rig.Start(t, func(c *connector.Config) { c.NATS.Embedded.Listen = "127.0.0.1:0" })
	nc, js := natstest.Connect(t, s.Status().NATS.ClientAddress)
	return s, nc, js
}

func TestNativeReplyDoesNotConfirmAStoredRequest(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s, nc, js := startWithDirectClient(t)
		rig.Connect(t, s.ListenerAddr("tcp"), "client-id", "d").Subscribe("1", "/topic/price", "durable", "true")
		service, err := nc.SubscribeSync("price")
		if err != nil {
			t.Fatal(err)
		}
		rig.UpdateStream(t, js, "DURABLE_TOPICS", func(c *jetstream.StreamConfig) { c.NoAck = true })
		c := rig.Connect(t, s.ListenerAddr("tcp"))
		c.Publish("/topic/price", "ask", "reply-to", "/temp-queue/r", "receipt", "stored")
		request, err := service.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		for _, body := range []string{"", `{"stream":"OTHER","seq":1}`, `{"id":1,"stream":"video"}`, "last"} {
			if err := request.Respond([]byte(body)); err != nil {
				t.Fatal(err)
			}
			c.ExpectMessage(body)
		}
		rig.UpdateStream(t, js, "DURABLE_TOPICS", func(c *jetstream.StreamConfig) { c.NoAck = false })
		c.ExpectReceipt("stored")
		c.ExpectIdle()
	})
}

func TestNativeWorkerRepliesToAQueueMessage(t *testing.T) {
	t.Parallel()
	s, nc, js := startWithDirectClient(t)
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.PublishWithReceipt("/queue/jobs", "ask", "reply-to", "/temp-queue/r")
	consumer, err := js.Consumer(t.Context(), rig.QueueStream("jobs"), "stomp")
	if err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next()
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Publish("_natstomp.reply."+strings.TrimPrefix(m.Headers().Get("reply-to"), "/reply/"), []byte("done")); err != nil {
		t.Fatal(err)
	}
	c.ExpectMessage("done")
}

func TestNativeClientIsFirstToUseTopicStore(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s, _, js := startWithDirectClient(t)
		if _, err := js.Publish(t.Context(), "stomp.store.log", []byte("first")); err != nil {
			t.Fatal(err)
		}
		c := rig.Connect(t, s.ListenerAddr("tcp"))
		c.Subscribe("1", "/topic-store/log", "x-start", "first")
		c.ExpectMessage("first")
	})
}

func TestSTOMPResponderSharesRequestsWithMicroServices(t *testing.T) {
	t.Parallel()
	s, nc := startWithNativeClient(t, func(c *connector.Config) { c.RPC.StompResponders = true })
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.Subscribe("1", "/command/run")
	const requestCount = 60 // The service gets all of them by chance in one of 2^60 runs.
	received := make(chan *nats.Msg, requestCount)
	if _, err := nc.ChanQueueSubscribe("stomp.command.run", micro.DefaultQueueGroup, received); err != nil {
		t.Fatal(err)
	}
	for range requestCount {
		if err := nc.Publish("stomp.command.run", []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	if err := nc.Flush(); err != nil || len(received) == requestCount {
		t.Fatalf("the service got %d of %d requests: %v", len(received), requestCount, err)
	}
	for range requestCount - len(received) {
		c.ExpectMessage("x")
	}
	c.ExpectIdle()
}

func TestLossOfNativeTopicStoreIsReported(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s, _, js := startWithDirectClient(t)
		if _, err := js.Publish(t.Context(), "stomp.store.log", nil); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		storeDir := s.Status().NATS.StoreDir
		s.Stop()
		if err := os.RemoveAll(natstest.StreamDir(storeDir, "STORE")); err != nil {
			t.Fatal(err)
		}
		restarted := rig.Start(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = storeDir })
		if !strings.Contains(restarted.Log.String(), "stream.lost") {
			t.Error("the log does not report the loss")
		}
	})
}
