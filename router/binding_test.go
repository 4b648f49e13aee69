package router_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

func newRouterWithBindings(t *testing.T) *router.Router {
	t.Helper()
	c := config.DefaultDestinations()
	c.Bindings = []router.Binding{
		{Destination: "/queue/orders", Stream: "ORDERS", Consumer: "workers"},
		{Destination: "/queues/orders.eu", Subject: "shop.orders.eu", Stream: "ORDERS"},
		{Destination: "/query/stock", Subject: "inventory.get"},
		{Destination: "/query/stock/", Subject: "inventory.all"},
		{Destination: "/query/stock/special/", Subject: "inventory.special"},
		{Destination: "/topic/x", Subject: "plant.one.x"},
		{Destination: "/topic/x/", Subject: "plant.one"},
		{Destination: "/topic/my plant/", Subject: "plant.two"},
		{Destination: "/topic-store/y", Stream: "EVENTS"},
		{Destination: "/store/z/", Stream: "EVENTS", Subject: "ev.z"},
	}
	r, err := router.New(c)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestBindings(t *testing.T) {
	r := newRouterWithBindings(t)
	for _, tt := range []struct {
		destination string
		use         router.Use
		subject     string
		binding     string // The destination of the expected binding, or "" if no binding applies.
	}{
		{"/queue/orders", router.Send, "", "/queue/orders"},
		{"queues.orders", router.Send, "stomp.queue.queues.orders", ""},
		{"/queues/orders", router.Subscribe, "", "/queue/orders"},
		{"/queue/orders/eu", router.Send, "shop.orders.eu", "/queues/orders.eu"},
		{"/queue/orders/us", router.Send, "stomp.queue.orders.us", ""},
		{"/queue/ordersx", router.Send, "stomp.queue.ordersx", ""},
		{"/query/stock", router.Send, "inventory.get", "/query/stock"},
		{"/queries/stock.a/b", router.Send, "inventory.all.a.b", "/query/stock/"},
		{"/query/stock/special", router.Send, "inventory.all.special", "/query/stock/"},
		{"/query/stock/special/a", router.Send, "inventory.special.a", "/query/stock/special/"},
		{"/query/stocks/a", router.Send, "stomp.query.stocks.a", ""},
		{"/command/stock", router.Send, "stomp.command.stock", ""},
		{"/topic/x", router.Send, "plant.one.x", "/topic/x"},
		{"/topic/x/a", router.Send, "plant.one.a", "/topic/x/"},
		{"/topic/x/*", router.Subscribe, "plant.one.*", "/topic/x/"},
		{"/topic/x/#", router.Subscribe, "plant.one.>", "/topic/x/"},
		{"/topic/x/a b", router.Send, "plant.one.a%20b", "/topic/x/"},
		{"/topic/my plant/a%20b", router.Send, "plant.two.a%2520b", "/topic/my plant/"},
		{"/topic/*", router.Subscribe, "*", ""},
		{"/topic-store/y", router.Send, "", "/topic-store/y"},
		{"/topic-store/y/a", router.Send, "stomp.store.y.a", ""},
		{"/topic-store/z/*/b", router.Subscribe, "ev.z.*.b", "/store/z/"},
	} {
		route, err := r.Parse(tt.destination, tt.use)
		if err != nil {
			t.Errorf("%s: %v", tt.destination, err)
			continue
		}
		binding := ""
		if route.Binding != nil {
			binding = route.Binding.Destination
		}
		if route.Subject != tt.subject || binding != tt.binding {
			t.Errorf("%s: got subject %q by %q, want %q by %q", tt.destination, route.Subject, binding, tt.subject, tt.binding)
		}
		if route.Binding != nil && route.LeadingWildcard {
			t.Errorf("%s: got %+v, want no leading wildcard in a bound route", tt.destination, route)
		}
		if reparsed, _ := r.Parse(tt.destination, tt.use); reparsed != route {
			t.Errorf("%s: got %+v and %+v, want the same each time", tt.destination, route, reparsed)
		}
	}
}

func TestDeliveryDestinationWithBindings(t *testing.T) {
	r := newRouterWithBindings(t)
	for _, tt := range []struct{ destination, subject, want string }{
		{"/topic/x/*", "plant.one.a", "/topic/x/a"},
		{"/events/x.>", "plant.one.a.b", "/topic/x.a.b"},
		{"/topic/x/*", "plant.one", ""},
		{"/topic/x/*", "plant.onea", ""},
		{"/topic/x/*", "plant.one.a/b", "/topic/x/a%2Fb"},
		{"/topic/x/*", "plant.one.\x01", ""},
		{"/store/z/>", "ev.z.1", "/topic-store/z/1"},
		{"/topic/x/*", "plant.one.a%20b", "/topic/x/a b"},
		{"/topic/x/*", "plant.one.a%20", ""},
		{"/topic/my plant/*", "plant.two.a", "/topic/my plant/a"},
		{"/topic/old%20news/*", "old%2520news.a", "/topic/old%20news/a"},
		{"/topic/*/a", "k.a", "/topic/k/a"},
		{"/topic-store/>", "stomp.store.n.a", "/topic-store/n/a"},
		{"/topic/*.a", "k.a", "/topic/k.a"},
		{"/topic/a.b/*", "a.b.c", "/topic/a/b/c"},
	} {
		route, err := r.Parse(tt.destination, router.Subscribe)
		if err != nil {
			t.Fatal(err)
		}
		if got, ok := r.DeliveryDestination(route, tt.subject, route.UsesDotSeparators(tt.destination, false)); got != tt.want || ok != (tt.want != "") {
			t.Errorf("%s, %q: got %q, %t, want %q", tt.destination, tt.subject, got, ok, tt.want)
		}
	}
}

func TestBindingErrors(t *testing.T) {
	for _, tt := range []struct {
		name string
		b    router.Binding
		want string
	}{
		{"empty binding", router.Binding{}, "destination"},
		{"reply", router.Binding{Destination: "/reply/a", Subject: "a"}, "does not support bindings"},
		{"temporary", router.Binding{Destination: "/temp-queue/a", Subject: "a"}, "does not support bindings"},
		{"wildcard", router.Binding{Destination: "/topic/*", Subject: "a"}, "wildcard"},
		{"consumer of a topic", router.Binding{Destination: "/topic/a", Subject: "a", Stream: "S", Consumer: "c"}, "cannot be bound to a consumer"},
		{"topic with only a stream", router.Binding{Destination: "/topic/a", Stream: "S"}, "requires a subject"},
		{"stream of a query", router.Binding{Destination: "/query/a", Subject: "a", Stream: "S"}, "cannot be bound to a stream"},
		{"consumer alone", router.Binding{Destination: "/queue/a", Subject: "a", Consumer: "c"}, "requires a stream"},
		{"consumer of a prefix", router.Binding{Destination: "/queue/a/", Subject: "a", Stream: "S", Consumer: "c"}, "only to a single destination"},
		{"store without stream", router.Binding{Destination: "/topic-store/a", Subject: "a"}, "requires a stream"},
		{"prefix without subject", router.Binding{Destination: "/topic-store/a/", Stream: "S"}, "requires a subject"},
		{"topic without subject", router.Binding{Destination: "/topic/a"}, "requires a subject"},
		{"wildcard subject", router.Binding{Destination: "/topic/a", Subject: "a.*"}, "not a valid NATS subject"},
		{"space in the subject", router.Binding{Destination: "/topic/a", Subject: "a b"}, "not a valid NATS subject"},
		{"injected subject", router.Binding{Destination: "/topic/a", Subject: "a\r\nPUB"}, "not a valid NATS subject"},
		{"empty token", router.Binding{Destination: "/topic/a", Subject: "a..b"}, "not a valid NATS subject"},
		{"API", router.Binding{Destination: "/topic/a/", Subject: "$JS.API"}, "reserved"},
		{"other pattern", router.Binding{Destination: "/topic/a", Subject: "stomp.queue.a"}, "reserved"},
		{"long prefix", router.Binding{Destination: "/topic/a/", Subject: strings.Repeat("x", 513)}, "512"},
		{"long subject", router.Binding{Destination: "/topic/a", Subject: strings.Repeat("x", 1025)}, "1024"},
	} {
		c := config.DefaultDestinations()
		c.Bindings = []router.Binding{{Destination: "/topic/fine", Subject: "fine"}, tt.b}
		_, err := router.New(c)
		if err == nil || !strings.HasPrefix(err.Error(), "destinations.bindings[1]: ") || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want destinations.bindings[1] and %q", tt.name, err, tt.want)
		}
	}
	c := config.DefaultDestinations()
	c.Bindings = []router.Binding{{Destination: "/topic/a", Subject: "a"}, {Destination: "/events/a", Subject: "b"}}
	if _, err := router.New(c); err == nil || !strings.Contains(err.Error(), "bindings[1]: \"/events/a\" already has a binding") {
		t.Errorf("got %v, want an error for the second binding", err)
	}
}

// TestParentOfBoundWildcardIsDelivered checks that only the parent's own subject gets the name of the parent.
func TestParentOfBoundWildcardIsDelivered(t *testing.T) {
	c := config.DefaultDestinations()
	c.Bindings = []config.Binding{{Destination: "/topic/plant/", Subject: "site"}}
	r, err := router.New(c)
	if err != nil {
		t.Fatal(err)
	}
	route, err := r.Parse("/topic/plant/>", router.Subscribe)
	if err != nil {
		t.Fatal(err)
	}
	for subject, want := range map[string]string{"plant": "/topic/plant", "site.kiln": "/topic/plant/kiln", "site": "", "other": ""} {
		if got, ok := r.DeliveryDestination(route, subject, false); got != want || ok != (want != "") {
			t.Errorf("subject %s: got %q, %v, want %q", subject, got, ok, want)
		}
	}
}
