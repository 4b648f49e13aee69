package connector_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
)

func TestSubscribersOfADestination(t *testing.T) {
	t.Parallel()
	g, _ := natives(t, func(cfg *connector.Config) { cfg.Limits.Subscribers = 2 })
	for to, alias := range map[string]string{
		"/topic/a/b": "/exchange/amq.topic/a.b", "/topic/a/>": "/events/a.#", "/queue/a/b": "a.b", "/topic-store/a/b": "/store/a.b", "/user/a/b": "/user/a.b",
	} {
		refused := func(text string, nameValue ...string) {
			t.Helper()
			c := g.as("ann")
			c.SendCommand("SUBSCRIBE", append(nameValue, "id", "1", "destination", alias)...)
			c.ExpectError(text)
			_ = c.Close()
		}
		refused("selector", "selector", "(") // It takes no place.
		first, second := g.as("ann"), g.as("ann")
		first.Subscribe("1", to)
		second.Subscribe("1", alias)
		refused("limits.subscribers is 2")
		first.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		first.Subscribe("2", to)
		second.SendWithReceipt("DISCONNECT")
		first.Subscribe("3", to)
		refused("limits.subscribers is 2")
	}
	// These do not count: another user's own, reply addresses, the program.
	g.as("bob").Subscribe("1", "/user/a/b")
	for range 3 {
		g.as("ann").Subscribe("1", "/reply/r")
	}
	subscribe(t, g.Server.Server, "/topic/a/b", nil, make(received).handle)
}
