package connector_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/rig"
)

// withExchanges are exchanges of each type.
func withExchanges(cfg *connector.Config) {
	to := func(key string, to ...string) connector.ExchangeBinding {
		return connector.ExchangeBinding{Key: key, To: to}
	}
	cfg.Destinations.Exchanges = []connector.Exchange{
		{Name: "direct", Bindings: []connector.ExchangeBinding{to("orders.created", "/queue/notifications"), to("orders/created", "/topic/audit")}},
		{Name: "topic", Type: "topic", Bindings: []connector.ExchangeBinding{to("chat.room.*", "/topic/chat"), to("#.all", "/topic/audit", "/exchange/fanout/both")}},
		{Name: "fanout", Type: "fanout", Bindings: []connector.ExchangeBinding{to("both", "/topic/one", "/topic/two"), to("", "/topic/every")}},
		{Name: "jobs", Type: "distribution", Choose: "round-robin", Bindings: []connector.ExchangeBinding{to("eu", "/queue/a", "/queue/b", "/queue/c")}},
		{Name: "any", Type: "distribution", Bindings: []connector.ExchangeBinding{to("eu", "/topic/a", "/topic/b")}},
	}
}

// hearAll subscribes the program to all topics, and to some queues.
func hearAll(t *testing.T, g *node, queues ...string) received {
	t.Helper()
	got := make(received, 100)
	for _, from := range append([]string{"/topic/>"}, queues...) {
		subscribe(t, g.Server.Server, from, nil, got.handle)
	}
	return got
}

// arrive returns where n messages have come, sorted.
func (r received) arrive(t *testing.T, n int) string {
	t.Helper()
	var where []string
	for range n {
		where = append(where, r.next(t).Destination)
	}
	slices.Sort(where)
	return strings.Join(where, " ")
}

func TestExchanges(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, withExchanges)
	got := hearAll(t, g, "/queue/notifications", "/queue/a", "/queue/b", "/queue/c")
	c := g.dial()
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
			func() { publish(t, g.Server.Server, tt.to, nil, "x") },
		}[:map[bool]int{true: 1, false: 3}[strings.Contains(tt.to, "jobs")]] {
			if strings.HasPrefix(tt.to, "/exchange/topic/") {
				continue // Its receipt comes among its messages.
			}
			send()
			if where := got.arrive(t, len(strings.Fields(tt.want))); where != tt.want {
				t.Errorf("%s went to %s, want %s", tt.to, where, tt.want)
			}
		}
		if strings.HasPrefix(tt.to, "/exchange/topic/") {
			c.Publish(tt.to, "x")
			if f := c.ExpectMessage("x"); f.Get("destination") != tt.to {
				t.Errorf("got %s", f)
			}
			if where := got.arrive(t, len(strings.Fields(tt.want))); where != tt.want {
				t.Errorf("%s went to %s, want %s", tt.to, where, tt.want)
			}
		}
	}
	chosen := map[string]int{}
	for range 100 {
		c.Publish("/exchange/any/eu", "x")
		chosen[got.next(t).Destination]++
	}
	if chosen["/topic/a"] < 10 || chosen["/topic/b"] < 10 {
		t.Errorf("got %v, want either now and then", chosen)
	}
	got.none(t)
	c.SendCommand("SEND", "destination", "/exchange/jobs/us", "receipt", "r")
	c.ExpectError("no destination is bound")
	c = g.dial()
	c.SendCommand("SUBSCRIBE", "destination", "/exchange/jobs/eu", "id", "1")
	c.ExpectError("subscribe to its destinations")
}

// TestExchangeOfTheProgram lets a function say where messages go.
func TestExchangeOfTheProgram(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) {
		withExchanges(cfg)
		cfg.Exchanges = map[string]func(*connector.Message) []string{
			"by-size": func(m *connector.Message) []string {
				switch string(m.Body) {
				case "panic":
					panic("boom")
				case "rubbish":
					return []string{"/topic/a", "/topic//"}
				case "request":
					return []string{"/command/a"}
				case "many":
					return make([]string, 17)
				case "circle":
					return []string{"/exchange/by-size/again"}
				case "nowhere":
					return nil
				}
				return []string{m.Headers["to"], "/exchange/fanout/both", "/topic/one"}
			},
		}
	})
	got := hearAll(t, g)
	c := g.dial()
	c.SendFrameWithReceipt(rig.Send("/exchange/by-size/x", "ok", "to", "/topic/b"))
	if where := got.arrive(t, 4); where != "/topic/b /topic/every /topic/one /topic/two" {
		t.Errorf("it went to %s", where)
	}
	c.SendFrameWithReceipt(rig.Send("/exchange/by-size/x", "nowhere"))
	for _, body := range []string{"panic", "rubbish", "request", "many", "circle"} {
		c := g.dial()
		c.Publish("/exchange/by-size/x", body)
		if f := c.ExpectError("internal error"); f.Get("message") != "internal error" {
			t.Errorf("%s: got %s", body, f)
		}
		if err := g.Publish(t.Context(), "/exchange/by-size/x", nil, []byte(body)); err == nil {
			t.Errorf("%s: the program has published it", body)
		}
	}
	got.none(t)
}

func TestComposites(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, withExchanges)
	got := hearAll(t, g, "/queue/a", "/queue/b")
	c := g.dial()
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
		publish(t, g.Server.Server, to, nil, "w")
		first := strings.Fields(want)
		if where := got.arrive(t, 3*len(first)); strings.Join(slices.Compact(strings.Fields(where)), " ") != want {
			t.Errorf("%s went to %s, want %s", to, where, want)
		}
		got.none(t)
		c.SendWithReceipt("COMMIT", "transaction", "t")
		if where := got.arrive(t, len(first)); where != want {
			t.Errorf("%s went to %s at COMMIT, want %s", to, where, want)
		}
	}
	for to, want := range map[string]string{
		"/queue/a,b": "without prefix", "/topic/a,/topic/*": "wildcard", "/topic/a,/command/b": "SEND of its own", "/topic/a,": "without prefix",
		strings.Repeat("/topic/a,", 16) + "/topic/a": "at most 16",
	} {
		c := g.dial()
		c.SendCommand("SEND", "destination", to, "receipt", "r")
		c.ExpectError(want)
	}
	c = g.dial()
	c.SendCommand("SUBSCRIBE", "destination", "/topic/a,/topic/b", "id", "1")
	c.ExpectError("comma")
	got.none(t)
}

func TestExchangesAreValidated(t *testing.T) {
	t.Parallel()
	to := func(from, to string) []connector.ExchangeBinding {
		return []connector.ExchangeBinding{{Key: from, To: []string{to}}}
	}
	for want, list := range map[string][]connector.Exchange{
		"leads back to itself":  {{Name: "a", Bindings: to("x", "/exchange/b/y")}, {Name: "b", Type: "fanout", Bindings: to("", "/exchange/a/x")}},
		"/exchange/a/x leads":   {{Name: "a", Type: "topic", Bindings: to("#", "/exchange/a/x")}},
		"[0].type":              {{Name: "a", Type: "headers", Bindings: to("x", "/topic/y")}},
		"only a distribution":   {{Name: "a", Choose: "random", Bindings: to("x", "/topic/y")}},
		"[0].name":              {{Name: "amq.topic", Bindings: to("x", "/topic/y")}},
		"[1]: repeats":          {{Name: "a", Bindings: to("x", "/topic/y")}, {Name: "a", Bindings: to("x", "/topic/y")}},
		"[0].bindings[0].to[0]": {{Name: "a", Bindings: to("x", "/command/y")}},
		"[0].bindings[0].key":   {{Name: "a", Bindings: to("", "/topic/y")}},
		"is no routing key":     {{Name: "a", Bindings: to("x.*", "/topic/y")}},
		"bindings: is empty":    {{Name: "a"}},
	} {
		cfg := rig.Config(t.TempDir())
		cfg.Destinations.Exchanges = list
		var faults connector.FieldErrors
		if _, err := connector.New(cfg); !errors.As(err, &faults) || !strings.Contains(err.Error(), "destinations.exchanges") || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
	cfg := rig.Config(t.TempDir())
	withExchanges(&cfg)
	cfg.Exchanges = map[string]func(*connector.Message) []string{"nil": nil, "a/b": func(*connector.Message) []string { return nil }, "jobs": func(*connector.Message) []string { return nil }}
	_, err := connector.New(cfg)
	for _, want := range []string{`Exchanges["nil"]`, `Exchanges["a/b"]`, `"jobs" is an exchange of the program already`} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}

// TestRoundRobinOfEachKey: the messages of one key do not take the turns of another.
func TestRoundRobinOfEachKey(t *testing.T) {
	t.Parallel()
	g := start(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "jobs", Type: "distribution", Choose: "round-robin", Bindings: []connector.ExchangeBinding{
			{Key: "eu", To: []string{"/topic/a", "/topic/b"}}, {Key: "us", To: []string{"/topic/c", "/topic/d"}},
		}}}
	})
	got, c := hearAll(t, g), g.dial()
	for _, key := range []string{"eu", "us", "eu", "us"} {
		c.Publish("/exchange/jobs/"+key, "x")
	}
	if where, want := got.arrive(t, 4), "/topic/a /topic/b /topic/c /topic/d"; where != want {
		t.Errorf("they went to %s, want %s", where, want)
	}
}
