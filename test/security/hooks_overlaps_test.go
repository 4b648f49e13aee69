package security_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const refusalText = "only for admin"

// denyList returns an Allow hook that reserves the given destinations for the user admin.
func denyList(destinations ...string) func(context.Context, *connector.Session, connector.Access) error {
	return func(_ context.Context, s *connector.Session, a connector.Access) error {
		if s.User().Name != "admin" && slices.ContainsFunc(destinations, a.Overlaps) {
			return connector.Refuse(refusalText)
		}
		return nil
	}
}

// aliasesOf returns all prefixes that mean the same as a standard prefix, including that prefix.
func aliasesOf(prefix string) []string {
	aliases := append(map[string][]string{
		"/topic/":       {"/events/", "/exchange/amq.topic/", "/"},
		"/topic-store/": {"/store/", "/events-store/"},
		"/queue/":       {"/queues/"},
		"/command/":     {"/commands/"},
		"/query/":       {"/queries/"},
	}[prefix], prefix, prefix[1:], " "+prefix)
	for _, rule := range compat.Destinations {
		if rule.StandardPrefix == prefix {
			aliases = append(aliases, rule.Prefix)
		}
	}
	return aliases
}

// spellings returns every combination of an alias of prefix, a name and a choice of separators. A name may have up to
// three tokens.
func spellings(prefix string, names ...string) (destinations []string) {
	for _, alias := range aliasesOf(prefix) {
		for _, name := range names {
			slashes := strings.ReplaceAll(name, ".", "/")
			for _, path := range []string{name, slashes, strings.Replace(name, ".", "/", 1), strings.Replace(slashes, "/", ".", 1)} {
				destinations = append(destinations, alias+path, alias+path+"?consumer.prefetchSize=1")
			}
		}
	}
	slices.Sort(destinations)
	return slices.Compact(destinations)
}

// wildcardsFor returns every wildcard that matches the given tokens.
func wildcardsFor(tokens ...string) []string {
	names := []string{">", "**", "#"}
	if len(tokens) == 0 {
		return names
	}
	for _, first := range []string{tokens[0], "*"} {
		if len(tokens) == 1 {
			names = append(names, first)
		}
		for _, rest := range wildcardsFor(tokens[1:]...) {
			names = append(names, first+"."+rest)
		}
	}
	return names
}

// attempt is the destination header of a frame, followed by the names and values of further headers.
type attempt []string

// headerVariants returns ways to name the destination with the given prefix and name in a SEND and in a SUBSCRIBE.
func headerVariants(prefix, name string) (sends, subscribes []attempt) {
	var both []attempt
	for _, d := range spellings(prefix, name) {
		both = append(both, attempt{d})
		if prefix != "/command/" && prefix != "/query/" {
			sends = append(sends, attempt{"/topic/other," + d})
		}
		if prefix == "/topic/" {
			subscribes = append(subscribes, attempt{"/topic/other," + d})
		}
	}
	switch prefix {
	case "/command/", "/query/":
		return both, both
	case "/topic/":
		both = append(both, attempt{name, "destination-type", "MULTICAST"}, attempt{"/topic/bound/" + name})
	case "/queue/":
		both = append(both, attempt{name}, attempt{name + "::" + name}, attempt{"/" + name, "destination-type", "ANYCAST"})
	}
	for _, exchange := range []string{"direct", "topic", "fanout", "distribution", "chain", "custom"} {
		sends = append(sends, attempt{"/exchange/" + exchange + "/" + name}, attempt{"/topic/other,/exchange/" + exchange + "/" + name})
	}
	return append(sends, both...), append(subscribes, both...)
}

// addIndirectRoutes adds exchanges of every type, and NATS bindings, that lead to the given names.
func addIndirectRoutes(cfg *connector.Config, prefix string, names ...string) {
	if prefix == "/command/" || prefix == "/query/" {
		return
	}
	var toDestination, toExchange []connector.ExchangeBinding
	for _, name := range names {
		toDestination = append(toDestination, connector.ExchangeBinding{Key: name, To: []string{prefix + name}})
		toExchange = append(toExchange, connector.ExchangeBinding{Key: name, To: []string{"/exchange/direct/" + name}})
		cfg.Destinations.Bindings = append(cfg.Destinations.Bindings, connector.Binding{Destination: "/topic/bound/" + name, Subject: name})
	}
	cfg.Destinations.Exchanges = []connector.Exchange{{Name: "chain", Bindings: toExchange}}
	for _, kind := range []string{"direct", "topic", "fanout", "distribution"} {
		cfg.Destinations.Exchanges = append(cfg.Destinations.Exchanges, connector.Exchange{Name: kind, Type: kind, Bindings: toDestination})
	}
	cfg.Exchanges = map[string]func(*connector.Message) []string{"custom": func(m *connector.Message) []string {
		return []string{prefix + strings.TrimPrefix(m.Destination, "/exchange/custom/")}
	}}
}

// TestDenyList generates frames that reach a protected destination in different ways. Each frame must be refused for a
// guest, and must reach the destination for the administrator. The same frames must be allowed for an unprotected
// destination.
func TestDenyList(t *testing.T) {
	t.Parallel()
	for _, prefix := range []string{"/topic/", "/topic-store/", "/queue/", "/user/", "/command/", "/query/", "/exchange/logs/"} {
		t.Run(strings.Trim(prefix, "/"), func(t *testing.T) {
			t.Parallel()
			protected := prefix + "a/b/secret"
			s := startHookServer(t, func(cfg *connector.Config) {
				cfg.Hooks.Allow, cfg.RPC.StompResponders = denyList(protected), true
				addIndirectRoutes(cfg, prefix, "a.b.secret", "a.b.public")
			})
			guest, reader, writer := loginAs(t, s, "guest"), loginAs(t, s, "admin"), loginAs(t, s, "admin")
			sends, subscribes := headerVariants(prefix, "a.b.secret")
			literalCount := len(subscribes)
			if prefix != "/queue/" && prefix != "/command/" && prefix != "/query/" {
				for _, d := range spellings(prefix, wildcardsFor("a", "b", "secret")...) {
					subscribes = append(subscribes, attempt{d})
				}
			}
			reader.Subscribe("s", protected)
			for _, a := range sends {
				guest.ExpectRefusal(rig.Send(a[0], "forged", a[1:]...), refusalText)
				writer.Publish(a[0], a[0], append([]string{"reply-to", "/temp-queue/r"}, a[1:]...)...)
				reader.ExpectMessage(a[0])
			}
			reader.SendWithReceipt("UNSUBSCRIBE", "id", "s")
			for i, a := range subscribes {
				guest.ExpectRefusal(rig.Subscribe("s", a[0], a[1:]...), refusalText)
				if i >= literalCount && i%tier.Pick(13, 1) != 0 {
					continue // Subscribing is slow, and the wildcards have thousands of spellings.
				}
				reader.Subscribe("s", a[0], a[1:]...)
				writer.Publish(protected, a[0], "reply-to", "/temp-queue/r")
				reader.ExpectMessage(a[0])
				reader.SendWithReceipt("UNSUBSCRIBE", "id", "s")
			}
			t.Logf("tried %d SENDs and %d SUBSCRIBEs", len(sends), len(subscribes))

			sends, subscribes = headerVariants(prefix, "a.b.public")
			for _, a := range subscribes {
				guest.Subscribe("s", a[0], a[1:]...)
				guest.SendWithReceipt("UNSUBSCRIBE", "id", "s")
			}
			guest.SendWithReceipt("BEGIN", "transaction", "t") // In a transaction, a request gets no response.
			for _, a := range sends {
				guest.PublishWithReceipt(a[0], "", append([]string{"reply-to", "/temp-queue/r", "transaction", "t"}, a[1:]...)...)
			}
		})
	}
}

// TestOverlaps checks destinations that get the messages of others, and wildcards in the argument of Overlaps.
func TestOverlaps(t *testing.T) {
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Queues.DeadLetterQueue = "all-failures"
		cfg.Queues.Settings = []connector.QueueSetting{{Queue: "pay.job-*", DeadLetterQueue: "retry"}, {Queue: "retry", DeadLetterQueue: "parked"}}
		cfg.Destinations.Bindings = []connector.Binding{
			{Destination: "/topic/admin/old", Subject: "legacy.admin"},
			{Destination: "/topic/mirror/", Subject: "staff"},
			{Destination: "/queue/orders", Subject: "shop.orders", Stream: "SHOP"},
			{Destination: "/topic-store/shop", Stream: "SHOP"},
		}
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if a.Overlaps(a.Headers["protected"]) {
				return connector.Refuse("overlapping")
			}
			return connector.Refuse("separate")
		}
	})
	c := loginAs(t, s, "guest")
	for _, tt := range []struct{ protected, overlapping, separate string }{
		{"/topic/a", "/topic/a/> /queue/dlq/a /queue/all-failures", "/queue/a /topic-store/a /user/a /topic/a/* /topic/a. /topic/A /queue/retry"},
		{"/topic/a.", "/topic/a/%00 /topic/a/*", "/topic/a"},
		{"/topic/admin/>", "/topic/admin /topic/admin/x/y /topic/*/x /topic/legacy/admin", "/topic/administrator /topic/x/admin /topic/legacy/x"},
		{"/topic/staff/pay", "/topic/mirror/pay /topic/mirror/> /queue/dlq.mirror.pay", "/topic/mirror/news /queue/dlq.mirror.news"},
		{"/topic/mirror/pay/*", "/topic/staff/pay/x", "/topic/staff/news/x /topic/mirror/news"},
		{"/queue/orders", "/topic/shop/orders /topic/> /topic-store/shop /queue/dlq.orders", "/topic/orders /topic/shop/news"},
		{"/queue/pay/>", "/queue/pay /queue/pay/x /queue/dlq/pay/x /queue/retry /queue/parked", "/queue/payroll /topic/>"},
		{"/queue/dlq/a", "/queue/dlq.a", "/queue/a"},
		{"/topic/VirtualTopic/a", "/queue/Consumer.x.y.VirtualTopic.a /queue/dlq.Consumer.x.VirtualTopic.a", "/queue/Consumer.x.VirtualTopic.b"},
		{"/exchange/logs/a.b", "/exchange/logs/#.b /exchange/logs/a.#.b", "/exchange/logs/#.c /exchange/other/# /topic/> /topic/a/b"},
		{"/exchange/amq.fanout", "/exchange/amq.fanout/any", "/exchange/amq.direct/any"},
	} {
		for want, destinations := range map[string]string{"overlapping": tt.overlapping, "separate": tt.separate} {
			for destination := range strings.FieldsSeq(destinations) {
				c.ExpectRefusal(rig.Subscribe("s", destination, "protected", tt.protected), want)
			}
		}
	}
	c.SendFrame(rig.Subscribe("s", "/topic/a", "protected", "/topic/admin*"))
	c.ExpectError("internal error")
}

func TestOverlapsWithoutServer(t *testing.T) {
	a := connector.Access{Destination: "/topic/a/*"}
	if !a.Overlaps("/events/a.b") || a.Overlaps("/topic/b") {
		t.Error("/topic/a/* must overlap /events/a.b, but not /topic/b")
	}
}

// TestAllowDurableDeletion checks that Allow is asked even if the UNSUBSCRIBE has no destination.
func TestAllowDurableDeletion(t *testing.T) {
	var isRevoked atomic.Bool
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if isRevoked.Load() && a.Overlaps("/topic/a") {
				return connector.Refuse(refusalText)
			}
			return nil
		}
	})
	c := loginAs(t, s, "ann")
	c.Subscribe("s", "/topic/a", "durable-subscription-name", "d")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
	isRevoked.Store(true)
	c.ExpectRefusal(rig.Frame("UNSUBSCRIBE", "id", "s", "durable-subscription-name", "d"), refusalText)
	isRevoked.Store(false)
	c.SendWithReceipt("UNSUBSCRIBE", "id", "s", "durable-subscription-name", "d")
}

// TestTopicCannotPoseAsExchange checks that no topic has the same Access.Destination as an exchange.
func TestTopicCannotPoseAsExchange(t *testing.T) {
	s := startHookServer(t, func(cfg *connector.Config) { cfg.Destinations.Subjects.Topic = "t." })
	loginAs(t, s, "ann").ExpectRefusal(rig.Send("/topic/stomp/exchange/logs/a", ""), "reserved")
}
