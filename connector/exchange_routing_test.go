package connector_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestBindingKeyWildcards checks that binding keys accept the same separators and wildcards as SUBSCRIBE destinations.
func TestBindingKeyWildcards(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "x", Type: "topic", Bindings: []connector.ExchangeBinding{
			{Key: "eu/*", To: []string{"/topic/a"}}, {Key: "eu.>", To: []string{"/topic/b"}}, {Key: "**", To: []string{"/topic/c"}},
		}}}
	})
	got := subscribeAll(t, srv)
	srv.dial().Publish("/exchange/x/eu/orders", "x")
	if destinations := got.nextDestinations(t, 3); destinations != "/topic/a /topic/b /topic/c" {
		t.Errorf("the message went to %s", destinations)
	}
}

// TestHostExchangeReceivesRoutingKey checks the destination that the host application's routing function sees. The
// destination must name the function's own exchange and routing key. This must also hold if another exchange forwarded
// the message, or if the client sent it to a comma-separated list of destinations.
func TestHostExchangeReceivesRoutingKey(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{{Name: "x", Bindings: []connector.ExchangeBinding{{Key: "k", To: []string{"/exchange/f/bound"}}}}}
		cfg.Exchanges = map[string]func(*connector.Message) []string{"f": func(m *connector.Message) []string {
			return []string{"/topic/" + strings.TrimPrefix(m.Destination, "/exchange/f/")}
		}}
	})
	got := subscribeAll(t, srv)
	srv.dial().SendFrameWithReceipt(rig.Send("/exchange/x/k, /exchange/f/part", "x"))
	if destinations := got.nextDestinations(t, 2); destinations != "/topic/bound /topic/part" {
		t.Errorf("the message went to %s", destinations)
	}
}

// TestDuplicateRoutesDeliverOnce checks that a message is delivered once if several routes lead to the same
// destination.
func TestDuplicateRoutesDeliverOnce(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) {
		cfg.Destinations.Exchanges = []connector.Exchange{
			{Name: "own", Bindings: []connector.ExchangeBinding{{Key: "k", To: []string{"/user/a"}}}},
			{Name: "one", Type: "distribution", Choose: "round-robin", Bindings: []connector.ExchangeBinding{{Key: "k", To: []string{"/user/a", "/user/b"}}}},
		}
	})
	c := srv.dialAs("ann")
	c.Subscribe("1", "/user/*")
	for _, to := range []string{"/user/a,/exchange/own/k", "/exchange/one/k,/exchange/one/k", "/user/last"} {
		c.Publish(to, to)
		c.ExpectMessage(to)
	}
}

// TestCompositeWithAFullQueue checks that a SEND to a composite destination stores no copy if one of its queues is
// full.
func TestCompositeWithAFullQueue(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) { cfg.Limits.Body, cfg.Queues.MaxBytes = 16<<10, 64<<10 })
	body := make([]byte, 15<<10)
	c := srv.dial()
	c.sendConfirmed("/queue/full", body, body, body, body)
	c.send("/queue/a,/topic-store/b,/queue/full", body, "receipt", "r")
	c.ExpectError("queue full")
	for _, to := range []string{"/queue/a", "/topic-store/b"} {
		if messages, err := srv.History(t.Context(), to, connector.HistoryOptions{}); len(messages) > 0 || err != nil {
			t.Errorf("%s: got %d messages, %v", to, len(messages), err)
		}
	}
}
