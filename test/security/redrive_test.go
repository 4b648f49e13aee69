package security_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestRedriveNeedsWriteOnTopic has dead letters of a queue and two kinds of topic in one dead-letter queue, and those
// of a virtual-topic queue in another.
func TestRedriveNeedsWriteOnTopic(t *testing.T) {
	t.Parallel()
	const policy = "p, svc, *, >, *, allow\np, ann, *, >, read, allow\np, ann, queues, dlq.>, write, allow\np, ann, queues, Consumer.>, write, allow\n"
	const virtualQueue = "Consumer.a.VirtualTopic.b"
	s := startConsoleServer(t, policy, nil)
	svc := s.connect("svc")
	rejectMessage(svc, "/queue/a", "dead")
	for topic, destination := range map[string]string{
		"/topic/a": "/topic/a", "/topic-store/a": "/topic-store/a", "/topic/VirtualTopic.b": "/queue/" + virtualQueue,
	} {
		svc.Subscribe(topic, destination, "durable", "true", "ack", "client-individual")
		svc.Publish(topic, "dead")
		svc.SendWithReceipt("NACK", "id", svc.ExpectMessage("dead").Get("ack"), "requeue", "false")
	}
	redrive := func(wantStatus int, queue string) string {
		return s.expectStatus(wantStatus, "ann", "POST /api/v1/queues/"+queue+"/redrive", "")
	}
	for _, queue := range []string{"a", "dlq.a", virtualQueue, "dlq." + virtualQueue} {
		redrive(http.StatusForbidden, queue)
	}
	for _, step := range []struct{ rule, queue, want, destination string }{
		{"queues, a", "a", `"messages":1,"stayed":2`, ""},
		{"events, a", "dlq.a", `"messages":1,"stayed":1`, "/topic/a"},
		{"events_store, a", "a", `"messages":1,"stayed":0`, "/topic-store/a"},
		{"events, VirtualTopic.b", virtualQueue, `"messages":1,"stayed":0`, "/queue/" + virtualQueue},
	} {
		s.setPolicy(policy + "p, ann, " + step.rule + ", write, allow\n")
		expectTexts(t, redrive(http.StatusOK, step.queue), step.want)
		if step.destination != "" {
			if f := svc.ExpectMessage("dead"); f.Get("destination") != step.destination {
				t.Errorf("got %s, want a message of %s", f, step.destination)
			}
		}
	}
}

// TestSubscriptionHeadersCannotBeForged tries to hide a message from a subscription, and to make a redrive send a
// message to one, through each interface. It also checks that a gateway subscriber does not see a redriven message.
func TestSubscriptionHeadersCannotBeForged(t *testing.T) {
	t.Parallel()
	s := startConsoleServer(t, "p, *, *, >, *, allow\n", func(cfg *connector.Config) { cfg.Listeners.NATS.Address = "127.0.0.1:0" })
	worker, c := s.connect("svc"), s.connect("ann")
	worker.Subscribe("s", "/topic/a", "durable", "true", "ack", "client-individual")
	var page adminapi.DurablePage
	s.getJSON("root", "/api/v1/subscriptions", &page)
	gateway := rig.ConnectNATS(t, "nats://"+s.ListenerAddr("nats"), nats.UserInfo("ann", "ann"))
	forged, encoded := map[string]string{
		"Nats-Stomp-Subscription": "d_other", "Nats-Stomp-Dead-From": "/topic/a", "Nats-Stomp-Dead-Reason": "nack",
		"Nats-Stomp-Dead-Subscription": page.Subscriptions[0].Stream + " " + page.Subscriptions[0].Consumer + " a",
	}, url.Values{}
	var pairs []string
	for name, value := range forged {
		encoded.Set(name, value)
		pairs = append(pairs, name, value)
	}
	pairs = append(pairs, "Stomp-Headers", encoded.Encode())
	publish := func(wantStatus int, destination string, headers map[string]string) {
		body, _ := json.Marshal(map[string]any{"destination": destination, "headers": headers, "body": "forged"})
		s.expectStatus(wantStatus, "ann", "POST /api/v1/messages", string(body))
	}
	for _, destination := range []string{"/topic/a", "/queue/dlq/a"} {
		c.PublishWithReceipt(destination, "forged", pairs...)
		c.SendCommand("BEGIN", "transaction", "t")
		c.Publish(destination, "forged", append(pairs, "transaction", "t")...)
		c.SendWithReceipt("COMMIT", "transaction", "t")
		publish(http.StatusOK, destination, forged)
		publish(http.StatusBadRequest, destination, map[string]string{"\x00Nats-Stomp-Subscription": "d_other"})
		if err := s.Publish(t.Context(), destination, forged, []byte("forged")); err != nil {
			t.Fatal(err)
		}
	}
	gateway.Pub("a", "", "forged", pairs...)
	gateway.Pub("stomp.queue.dlq.a", "", "forged", pairs...)
	for range 4 {
		worker.SendCommand("ACK", "id", worker.ExpectMessage("forged").Get("ack"))
	}
	sub := gateway.Sub("a", "")
	worker.SendWithReceipt("NACK", "id", worker.ExpectMessage("forged").Get("ack"), "requeue", "false")
	expectTexts(t, s.expectStatus(http.StatusOK, "root", "POST /api/v1/queues/dlq.a/redrive", ""), `"messages":1,"stayed":5`)
	worker.ExpectMessage("forged")
	c.Publish("/topic/a", "end")
	worker.ExpectMessage("end")
	gateway.Expect(sub, "end")
}
