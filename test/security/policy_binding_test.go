package security_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// bindings parses entries of the form "destination,subject,stream,consumer", which are separated by spaces.
func bindings(text string) (list []connector.Binding) {
	for entry := range strings.FieldsSeq(text) {
		f := strings.Split(entry+",,", ",")
		list = append(list, connector.Binding{Destination: f[0], Subject: f[1], Stream: f[2], Consumer: f[3]})
	}
	return list
}

func TestPolicyNeedsExclusiveBindings(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ topicPrefix, bindings, wantError string }{
		{"", "/queue/orders,,ORDERS,workers", "/topic/> reaches the messages of /queue/orders"},
		{"", "/query/stock,inventory.get", "set destinations.subjects.topic"},
		{"", "/topic/@shop.in,svc.in", "/topic/> reaches"},
		{"", "/queue/@shop.a,@shop.a", "/topic/> reaches"},
		{"t.", "/query/stock,t.stock", "/topic/> reaches"},
		{"t.a.", "/queue/all/,t", "/topic/> reaches"},
		{"t.", "/topic/all/,inventory /query/stock,inventory.get", "/topic/all.> reaches"},
		{"t.", "/topic/@shop.all/,inventory /query/stock,inventory.get", "/topic/@shop.all.> reaches"},
		{"t.", "/topic/a,s /topic/b,s", "/topic/b reaches"},
		{"t.", "/queue/a,,S,c /queue/b,,S,c", "/queue/b reaches"},
		{"t.", "/queue/a,,S,c /topic-store/a,,S", "/topic-store/a reaches"},

		{"", "/topic/orders/,orders,ORDERS /topic/@shop.a,@shop.a /topic/orders/eu,orders.eu", ""},
		{"t.", "/topic/a,t.a,A /query/stock,inventory.get /queue/orders,,ORDERS,workers", ""},
		{"t.", "/query/stock,inventory.get /query/@shop.stock,inventory.get", ""},
		{"t.", "/queue/a,,S,a /queue/b,,S,b", ""},
	} {
		cfg := connector.DefaultConfig()
		d := &cfg.Destinations
		d.Hosts, d.Subjects.Topic, d.Bindings = []string{"shop"}, tt.topicPrefix, bindings(tt.bindings)
		if err := cfg.Validate(); err != nil {
			t.Errorf("%+v without a policy: %v", tt, err)
		}
		cfg.Authz.Policy = "policy.csv"
		if err := cfg.Validate(); (err == nil) != (tt.wantError == "") || !strings.Contains(fmt.Sprint(err), tt.wantError) {
			t.Errorf("%+v: got %v", tt, err)
		}
	}
}

// TestDenyRuleHoldsForBoundDestinations includes bindings whose subjects only NATS knows.
func TestDenyRuleHoldsForBoundDestinations(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		var config *connector.Config
		s := startPolicyServer(t, "p, *, *, >, *, allow\np, eve, queues, >, *, deny\np, eve, queries, >, *, deny\n", func(cfg *connector.Config) {
			enableGateway(cfg)
			config = cfg
			cfg.Destinations.Subjects.Topic, cfg.Listeners.Admin.Address = "t.", "127.0.0.1:0"
			cfg.Destinations.Bindings = bindings(`/queue/orders,,ORDERS,a /query/stock,inventory.get /queue/topic,,TOPIC,a
				/topic/plant/,plant /topic-store/kiln,,KILN /queue/a,,SHARED,a /queue/b,,SHARED,b`)
		})
		_, js := natstest.Connect(t, "nats://"+s.Status().NATS.ClientAddress)
		for name, subject := range map[string]string{"ORDERS": "orders.new", "TOPIC": "t.jobs", "KILN": "plant.kiln", "SHARED": "shared"} {
			if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Subjects: []string{subject}}); err != nil {
				t.Fatal(err)
			}
			for _, consumer := range []string{"a", "b"} {
				if _, err := js.CreateConsumer(t.Context(), name, jetstream.ConsumerConfig{Durable: consumer, FilterSubject: "*.>"}); err != nil {
					t.Fatal(err)
				}
			}
		}
		ann, eve := s.Gateway(nats.UserInfo("ann", "")), s.Gateway(nats.UserInfo("eve", ""))
		eve.Pub("orders.new", "", "forged")
		spy, orders, queries := eve.Sub(">", ""), ann.Sub("stomp.queue.orders", ""), ann.Sub("stomp.query.stock", "")
		ann.Pub("stomp.queue.orders", "", "order")
		ann.Expect(orders, "order")
		ann.Pub("stomp.query.stock", ann.Sub("_INBOX.1", "").Subject, "query")
		ann.Expect(queries, "query")

		for _, subject := range []string{"stomp.queue.topic", "stomp.store.kiln"} {
			expectNATSError(t, ann.TryPub(subject, "", ""), "another destination")
			_, errorText := ann.TrySub(subject, "")
			expectNATSError(t, errorText, "another destination")
		}
		ann.Sub("stomp.queue.b", "")
		expectNATSError(t, ann.TryPub("stomp.queue.a", "", ""), "has no subject")
		expectNoMessages(t, spy)

		if _, err := js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.new", "t.orders"}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		expectNATSError(t, ann.TryPub("stomp.queue.orders", "", ""), "another destination")
		const want = "reaches the messages of /topic-store/kiln"
		if status := rig.HTTPGet(t, "http://"+s.ListenerAddr("admin")+"/api/v1/overview"); !strings.Contains(status, want) {
			t.Errorf("got %s, want a warning with %q", status, want)
		}

		s.Stop()
		restarted, err := connector.New(*config)
		if err != nil {
			t.Fatal(err)
		}
		if err := restarted.Start(t.Context()); !strings.Contains(fmt.Sprint(err), "/queue/topic in the stream TOPIC") {
			t.Errorf("got %v from the restart, and %v from its shutdown", err, restarted.Shutdown(t.Context()))
		}
	})
}

func TestReplySubjectStaysInItsHost(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, @*.>, *, allow\n", func(cfg *connector.Config) {
		enableGateway(cfg)
		cfg.Destinations.Subjects.Topic = "t."
		cfg.Destinations.Bindings = bindings("/topic/in,svc.in /topic/@shop.in,svc.in /topic/@hr.in,svc.in")
	})
	for _, from := range []string{"", "shop"} {
		for _, to := range []string{"", "shop", "hr"} {
			requester, responder := s.Gateway(nats.UserInfo(from+":eve", "")), s.Gateway(nats.UserInfo(to+":service", ""))
			requests, inbox := responder.Sub("in", ""), requester.Sub("_INBOX.1", "")
			requester.Pub("in", "secret", "", "Nats-Stomp-Reply", "/")
			if got := responder.Expect(requests, "").Reply; (got == "secret") != (from == to) {
				t.Errorf("from %q to %q: got the reply subject %q", from, to, got)
			}
			requester.Pub("in", inbox.Subject, "")
			responder.Pub(responder.Expect(requests, "").Reply, "", "reply")
			requester.Expect(inbox, "reply")
		}
	}
}
