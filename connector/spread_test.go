package connector_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/rig"
)

// TestKeysOfBindings may be spelled as those of SUBSCRIBE.
func TestKeysOfBindings(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "x", Type: "topic", Bindings: []connector.ExchangeBinding{
			{Key: "eu/*", To: []string{"/topic/a"}}, {Key: "eu.>", To: []string{"/topic/b"}}, {Key: "**", To: []string{"/topic/c"}},
		}}}
	})
	got := hearAll(t, g)
	g.dial().Publish("/exchange/x/eu/orders", "x")
	if where := got.arrive(t, 3); where != "/topic/a /topic/b /topic/c" {
		t.Errorf("it went to %s", where)
	}
}

// TestExchangeOfTheProgramSeesItsKey, however the message came to it.
func TestExchangeOfTheProgramSeesItsKey(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "x", Bindings: []connector.ExchangeBinding{{Key: "k", To: []string{"/exchange/f/bound"}}}}}
		cfg.Exchanges = map[string]func(*connector.Message) []string{"f": func(m *connector.Message) []string {
			return []string{"/topic/" + strings.TrimPrefix(m.Destination, "/exchange/f/")}
		}}
	})
	got := hearAll(t, g)
	g.dial().SendFrameWithReceipt(rig.Send("/exchange/x/k, /exchange/f/part", "x"))
	if where := got.arrive(t, 2); where != "/topic/bound /topic/part" {
		t.Errorf("it went to %s", where)
	}
}

// TestTwoWaysToOneDestination bring a message there once.
func TestTwoWaysToOneDestination(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{
			{Name: "own", Bindings: []connector.ExchangeBinding{{Key: "k", To: []string{"/user/a"}}}},
			{Name: "one", Type: "distribution", Choose: "round-robin", Bindings: []connector.ExchangeBinding{{Key: "k", To: []string{"/user/a", "/user/b"}}}},
		}
	})
	c := g.as("ann")
	c.Subscribe("1", "/user/*")
	for _, to := range []string{"/user/a,/exchange/own/k", "/exchange/one/k,/exchange/one/k", "/user/last"} {
		c.Publish(to, to)
		c.ExpectMessage(to)
	}
}

// TestCompositeWithAFullQueue stores nothing in the others.
func TestCompositeWithAFullQueue(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) { cfg.Limits.Body, cfg.Queues.MaxBytes = 16<<10, 64<<10 })
	body := make([]byte, 15<<10)
	c := g.dial()
	c.store("/queue/full", body, body, body, body)
	c.send("/queue/a,/topic-store/b,/queue/full", body, "receipt", "r")
	c.ExpectError("queue full")
	for _, to := range []string{"/queue/a", "/topic-store/b"} {
		if list, err := g.History(t.Context(), to, connector.HistoryOptions{}); len(list) > 0 || err != nil {
			t.Errorf("%s: got %d messages, %v", to, len(list), err)
		}
	}
}
