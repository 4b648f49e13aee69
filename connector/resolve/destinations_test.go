package resolve_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

func TestBindingKeysWithEmptyTokens(t *testing.T) {
	for _, exchangeType := range []string{"direct", "topic", "fanout"} {
		d := config.DefaultDestinations()
		d.Exchanges = []config.Exchange{{Name: "x", Type: exchangeType, Bindings: []config.ExchangeBinding{
			{Key: "%00", To: []string{"/queue/empty"}}, {Key: "a.%00", To: []string{"/queue/a"}}, {Key: "b.", To: []string{"/queue/b"}},
		}}}
		r, err := router.New(d)
		if err != nil {
			t.Fatal(err)
		}
		exchanges, err := exchange.Compile(r, d.Exchanges, nil)
		if err != nil {
			t.Fatal(err)
		}
		for key, want := range map[string]string{"": "/queue/empty", "a.": "/queue/a", "b.%00": "/queue/b", "a": ""} {
			route, err := r.Parse("/exchange/x/"+key, router.Send)
			if got, _ := exchanges.OnlyTarget(route); err != nil || got.Destination != want {
				t.Errorf("%s exchange, key %q: got %q and %v, want %q", exchangeType, key, got.Destination, err, want)
			}
		}
	}
}
