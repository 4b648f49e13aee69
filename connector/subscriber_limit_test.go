package connector_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
)

func TestSubscriberLimitPerDestination(t *testing.T) {
	t.Parallel()
	srv, _ := startWithNativeClient(t, func(cfg *connector.Config) { cfg.Limits.Subscribers = 2 })
	for destination, alias := range map[string]string{
		"/topic/a/b": "/exchange/amq.topic/a.b", "/topic/a/>": "/events/a.#", "/queue/a/b": "a.b", "/topic-store/a/b": "/store/a.b", "/user/a/b": "/user/a.b",
	} {
		expectRejected := func(text string, headers ...string) {
			t.Helper()
			c := srv.dialAs("ann")
			c.SendCommand("SUBSCRIBE", append(headers, "id", "1", "destination", alias)...)
			c.ExpectError(text)
			_ = c.Close()
		}
		expectRejected("selector", "selector", "(") // A rejected SUBSCRIBE does not count towards the limit.
		firstClient, secondClient := srv.dialAs("ann"), srv.dialAs("ann")
		firstClient.Subscribe("1", destination)
		secondClient.Subscribe("1", alias)
		expectRejected("limits.subscribers is 2")
		firstClient.SendWithReceipt("UNSUBSCRIBE", "id", "1")
		firstClient.Subscribe("2", destination)
		secondClient.SendWithReceipt("DISCONNECT")
		firstClient.Subscribe("3", destination)
		expectRejected("limits.subscribers is 2")
	}
	// These subscriptions must succeed although the limit on subscribers has been reached. Bob's /user/a/b is counted
	// separately from Ann's. Reply destinations and the host application are exempt from the limit.
	srv.dialAs("bob").Subscribe("1", "/user/a/b")
	for range 3 {
		srv.dialAs("ann").Subscribe("1", "/reply/r")
	}
	subscribe(t, srv.Server.Server, "/topic/a/b", nil, make(inbox).handle)
}
