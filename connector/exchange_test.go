package connector_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// withExchanges adds an exchange of each type to cfg.
func withExchanges(cfg *connector.Config) {
	newBinding := func(key string, to ...string) connector.ExchangeBinding {
		return connector.ExchangeBinding{Key: key, To: to}
	}
	cfg.Destinations.Exchanges = []connector.Exchange{
		{Name: "direct", Bindings: []connector.ExchangeBinding{newBinding("orders.created", "/queue/notifications"), newBinding("orders/created", "/topic/audit")}},
		{Name: "topic", Type: "topic", Bindings: []connector.ExchangeBinding{newBinding("chat.room.*", "/topic/chat"), newBinding("#.all", "/topic/audit", "/exchange/fanout/both")}},
		{Name: "fanout", Type: "fanout", Bindings: []connector.ExchangeBinding{newBinding("both", "/topic/one", "/topic/two"), newBinding("", "/topic/every")}},
		{Name: "jobs", Type: "distribution", Choose: "round-robin", Bindings: []connector.ExchangeBinding{newBinding("eu", "/queue/a", "/queue/b", "/queue/c")}},
		{Name: "any", Type: "distribution", Bindings: []connector.ExchangeBinding{newBinding("eu", "/topic/a", "/topic/b")}},
	}
}

// subscribeAll subscribes the host application to all topics and to the given queues.
func subscribeAll(t *testing.T, srv *node, queues ...string) inbox {
	t.Helper()
	received := make(inbox, 100)
	for _, destination := range append([]string{"/topic/>"}, queues...) {
		subscribe(t, srv.Server.Server, destination, nil, received.handle)
	}
	return received
}

// nextDestinations waits for n messages and returns their destinations, sorted and separated by spaces.
func (in inbox) nextDestinations(t *testing.T, n int) string {
	t.Helper()
	var destinations []string
	for range n {
		destinations = append(destinations, in.next(t).Destination)
	}
	slices.Sort(destinations)
	return strings.Join(destinations, " ")
}

func TestExchanges(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _ := startWithNativeClient(t, withExchanges)
		got := subscribeAll(t, srv, "/queue/notifications", "/queue/a", "/queue/b", "/queue/c")
		c := srv.dial()
		c.Subscribe("1", "/exchange/topic/#")
		for _, tt := range []struct{ to, want string }{
			{"/exchange/direct/orders.created", "/queue/notifications /topic/audit"},
			{"/exchange/topic/chat.room.7", "/topic/chat"},
			{"/exchange/topic/chat.room.all", "/topic/audit /topic/chat /topic/every /topic/one /topic/two"},
			{"/exchange/fanout/other", "/topic/every"},
			{"/exchange/jobs/eu", "/queue/a"},
			{"/exchange/jobs/eu", "/queue/b"},
			{"/exchange/jobs/eu", "/queue/c"},
			{"/exchange/jobs/eu", "/queue/a"},
			{"/exchange/direct/orders.deleted", ""},
			{"/exchange/other/eu", ""},
		} {
			for _, send := range []func(){
				func() { c.SendFrameWithReceipt(rig.Send(tt.to, "x")) },
				func() { c.Publish(tt.to, "x") },
				func() { publish(t, srv.Server.Server, tt.to, nil, "x") },
			}[:map[bool]int{true: 1, false: 3}[strings.Contains(tt.to, "jobs")]] {
				if strings.HasPrefix(tt.to, "/exchange/topic/") {
					// Messages to the topic exchange are tested after this loop. They need separate handling, because
					// the sending client subscribes to that exchange and receives a copy.
					continue
				}
				send()
				if destinations := got.nextDestinations(t, len(strings.Fields(tt.want))); destinations != tt.want {
					t.Errorf("%s went to %s, want %s", tt.to, destinations, tt.want)
				}
			}
			if strings.HasPrefix(tt.to, "/exchange/topic/") {
				c.Publish(tt.to, "x")
				if f := c.ExpectMessage("x"); f.Get("destination") != tt.to {
					t.Errorf("got %s", f)
				}
				if destinations := got.nextDestinations(t, len(strings.Fields(tt.want))); destinations != tt.want {
					t.Errorf("%s went to %s, want %s", tt.to, destinations, tt.want)
				}
			}
		}
		countByDestination := map[string]int{}
		for range 100 {
			c.Publish("/exchange/any/eu", "x")
			countByDestination[got.next(t).Destination]++
		}
		if countByDestination["/topic/a"] < 10 || countByDestination["/topic/b"] < 10 {
			t.Errorf("got %v, want at least 10 messages for each destination", countByDestination)
		}
		got.expectEmpty(t)
		c.SendCommand("SEND", "destination", "/exchange/jobs/us", "receipt", "r")
		c.ExpectError("no destination is bound")
		c = srv.dial()
		c.SendCommand("SUBSCRIBE", "destination", "/exchange/jobs/eu", "id", "1")
		c.ExpectError("subscribe to one of its bound destinations")
	})
}

// TestHostExchange checks routing by a function of the host application, including functions that panic or return
// invalid destinations.
func TestHostExchange(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
			withExchanges(cfg)
			cfg.Exchanges = map[string]func(*connector.Message) []string{
				"by-size": func(m *connector.Message) []string {
					switch string(m.Body) {
					case "panic":
						panic("boom")
					case "invalid":
						return []string{"/topic/a", "/topic//"}
					case "request":
						return []string{"/command/a"}
					case "many":
						return make([]string, 17)
					case "loop":
						return []string{"/exchange/by-size/again"}
					case "nowhere":
						return nil
					}
					return []string{m.Headers["to"], "/exchange/fanout/both", "/topic/one"}
				},
			}
		})
		got := subscribeAll(t, srv)
		c := srv.dial()
		c.SendFrameWithReceipt(rig.Send("/exchange/by-size/x", "ok", "to", "/topic/b"))
		if destinations := got.nextDestinations(t, 4); destinations != "/topic/b /topic/every /topic/one /topic/two" {
			t.Errorf("the message went to %s", destinations)
		}
		c.SendFrameWithReceipt(rig.Send("/exchange/by-size/x", "nowhere"))
		for _, body := range []string{"panic", "invalid", "request", "many", "loop"} {
			c := srv.dial()
			c.Publish("/exchange/by-size/x", body)
			if f := c.ExpectError("internal error"); f.Get("message") != "internal error" {
				t.Errorf("%s: got %s", body, f)
			}
			if err := srv.Publish(t.Context(), "/exchange/by-size/x", nil, []byte(body)); err == nil {
				t.Errorf("%s: Publish succeeded, want an error", body)
			}
		}
		got.expectEmpty(t)
	})
}

func TestCompositeDestinations(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv, _ := startWithNativeClient(t, withExchanges)
		got := subscribeAll(t, srv, "/queue/a", "/queue/b")
		c := srv.dial()
		for to, want := range map[string]string{
			"/queue/a,/topic/b":                                      "/queue/a /topic/b",
			"/topic/b, /topic/c ,topic/b":                            "/topic/b /topic/c",
			"/queue/a,/queue/b,/topic/c":                             "/queue/a /queue/b /topic/c",
			"/topic/b,/exchange/fanout/both,/topic-store/x,/topic/b": "/topic/b /topic/every /topic/one /topic/two",
		} {
			c.SendFrameWithReceipt(rig.Send(to, "x"))
			c.Publish(to, "y")
			c.SendWithReceipt("BEGIN", "transaction", "t")
			c.SendFrameWithReceipt(rig.Send(to, "z", "transaction", "t"))
			publish(t, srv.Server.Server, to, nil, "w")
			wantDestinations := strings.Fields(want)
			if destinations := got.nextDestinations(t, 3*len(wantDestinations)); strings.Join(slices.Compact(strings.Fields(destinations)), " ") != want {
				t.Errorf("%s went to %s, want %s", to, destinations, want)
			}
			got.expectEmpty(t)
			c.SendWithReceipt("COMMIT", "transaction", "t")
			if destinations := got.nextDestinations(t, len(wantDestinations)); destinations != want {
				t.Errorf("%s went to %s at COMMIT, want %s", to, destinations, want)
			}
		}
		for to, want := range map[string]string{
			"/queue/a,b*": "wildcard", "/topic/a,/topic/*": "wildcard", "/topic/a,/command/b": "cannot be combined", "/topic/a,": "is empty",
			strings.Repeat("/topic/a,", 16) + "/topic/a": "at most 16",
		} {
			c := srv.dial()
			c.SendCommand("SEND", "destination", to, "receipt", "r")
			c.ExpectError(want)
		}
		c = srv.dial()
		c.SendCommand("SUBSCRIBE", "destination", "/queue/a,/topic/b", "id", "1")
		c.ExpectError("only live topics or only queues")
		got.expectEmpty(t)
	})
}

func TestExchangesAreValidated(t *testing.T) {
	t.Parallel()
	bind := func(key, to string) []connector.ExchangeBinding {
		return []connector.ExchangeBinding{{Key: key, To: []string{to}}}
	}
	for want, exchanges := range map[string][]connector.Exchange{
		"form a cycle":                {{Name: "a", Bindings: bind("x", "/exchange/b/y")}, {Name: "b", Type: "fanout", Bindings: bind("", "/exchange/a/x")}},
		"bindings of /exchange/a/x":   {{Name: "a", Type: "topic", Bindings: bind("#", "/exchange/a/x")}},
		"[0].type":                    {{Name: "a", Type: "headers", Bindings: bind("x", "/topic/y")}},
		"of type distribution":        {{Name: "a", Choose: "random", Bindings: bind("x", "/topic/y")}},
		"[0].name":                    {{Name: "amq.topic", Bindings: bind("x", "/topic/y")}},
		"[1]: is a duplicate":         {{Name: "a", Bindings: bind("x", "/topic/y")}, {Name: "a", Bindings: bind("x", "/topic/y")}},
		"[0].bindings[0].to[0]":       {{Name: "a", Bindings: bind("x", "/command/y")}},
		"[0].bindings[0].key":         {{Name: "a", Bindings: bind("", "/topic/y")}},
		"not a valid routing key":     {{Name: "a", Bindings: bind("x.*", "/topic/y")}},
		"bindings: must not be empty": {{Name: "a", Type: "distribution"}},
	} {
		cfg := rig.Config(t.TempDir())
		cfg.Destinations.Exchanges = exchanges
		var fieldErrs connector.FieldErrors
		if _, err := connector.New(cfg); !errors.As(err, &fieldErrs) || !strings.Contains(err.Error(), "destinations.exchanges") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
	cfg := rig.Config(t.TempDir())
	withExchanges(&cfg)
	cfg.Exchanges = map[string]func(*connector.Message) []string{"nil": nil, "a/b": func(*connector.Message) []string { return nil }, "jobs": func(*connector.Message) []string { return nil }}
	_, err := connector.New(cfg)
	for _, want := range []string{`Exchanges["nil"]`, `Exchanges["a/b"]`, `"jobs" is already defined by the host application`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestRoundRobinIsPerKey checks that a round-robin exchange keeps a separate position for each routing key.
func TestRoundRobinIsPerKey(t *testing.T) {
	t.Parallel()
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "jobs", Type: "distribution", Choose: "round-robin", Bindings: []connector.ExchangeBinding{
			{Key: "eu", To: []string{"/topic/a", "/topic/b"}}, {Key: "us", To: []string{"/topic/c", "/topic/d"}},
		}}}
	})
	got, c := subscribeAll(t, srv), srv.dial()
	for _, key := range []string{"eu", "us", "eu", "us"} {
		c.Publish("/exchange/jobs/"+key, "x")
	}
	if destinations, want := got.nextDestinations(t, 4), "/topic/a /topic/b /topic/c /topic/d"; destinations != want {
		t.Errorf("the messages went to %s, want %s", destinations, want)
	}
}

// TestFullQueueStopsSendToExchange checks that if a bound queue is full, the message reaches no other destination of
// the exchange.
func TestFullQueueStopsSendToExchange(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		withExchanges(cfg)
		cfg.Limits.Body, cfg.Queues.MaxBytes = 16<<10, 64<<10
	})
	subscriber, producer := srv.dial(), srv.dial()
	subscriber.Subscribe("1", "/topic/audit")
	body := strings.Repeat("x", 15<<10)
	for range 4 {
		producer.SendFrameWithReceipt(rig.Send("/exchange/direct/orders.created", body))
		subscriber.ExpectMessage(body)
	}
	producer.Publish("/exchange/direct/orders.created", body)
	producer.ExpectError("queue full")
	srv.dial().SendFrameWithReceipt(rig.Send("/topic/audit", "last"))
	subscriber.ExpectMessage("last")
}
