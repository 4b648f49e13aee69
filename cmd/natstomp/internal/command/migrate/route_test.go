package migrate

import (
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/migrate/importer"
)

// TestDestination checks that a publisher on the old broker cannot choose the destination on the new one.
func TestDestination(t *testing.T) {
	for _, c := range []struct{ product, arg, origin, want string }{
		{activeMQ, "orders", "Paris", "/queue/orders"},
		{activeMQ, "/topic/a", "/queue/secret", "/topic/a"},
		{activeMQ, "/topic/a.>", "/topic/a.b/c", "/topic/a.b/c"},
		{activeMQ, "/topic/a.>", "/topic/a", "/topic/a"},
		{activeMQ, "/topic/a.*", "/topic/b.c", ""},
		{activeMQ, "/topic/>", "/queue/secret", ""},
		{activeMQ, "/topic/>", ".topic.a", ""},
		{activeMQ, "/topic/>", "/topic/a,/queue/secret", ""},
		{rabbitMQ, "/topic/a.>", "/topic/a.%C3%A9%2Fb", "/topic/a.é%2Fb"},
		{rabbitMQ, "/exchange/logs", "/exchange/logs/key", "/exchange/logs/key"},
		{rabbitMQ, "/topic/#", "/topic/a%2Csecret", ""},
	} {
		r, err := parseRoute(defaultHost, c.arg)
		if err != nil {
			t.Fatal(err)
		}
		if got := r.destination(c.product, c.origin); got != c.want {
			t.Errorf("%v: got %q", c, got)
		}
	}
}

// TestSkippedQueues checks which of the listed queues --all leaves alone.
func TestSkippedQueues(t *testing.T) {
	type listed struct {
		importer.Queue
		isSkipped bool
	}
	for product, queues := range map[string][]listed{
		rabbitMQ: {
			{importer.Queue{Name: "a.b"}, false},
			{importer.Queue{Name: "a/b"}, false},
			{importer.Queue{Name: "a%2Fb"}, true},
			{importer.Queue{Name: "a,b"}, true},
			{importer.Queue{Name: "log", Type: "stream"}, true},
			{importer.Queue{Name: "brief", IsTemporary: true}, true},
			{importer.Queue{Name: "stomp-subscription-x"}, true},
		},
		activeMQ: {
			{importer.Queue{Name: "a.b"}, false},
			{importer.Queue{Name: "a/b"}, true},
			{importer.Queue{Name: "a/c"}, false},
			{importer.Queue{Name: "a.*"}, true},
			{importer.Queue{Name: "Consumer.a.VirtualTopic.b"}, true},
			{importer.Queue{Name: "Consumer/c/VirtualTopic/b"}, true},
		},
	} {
		m := &migration{sourceProduct: product, routesByKey: map[routeKey]*route{}}
		for i, q := range queues {
			m.addListed(m.listedRoute(q.Queue))
			if len(m.routes) != i+1 || (m.routes[i].skipReason != "") != q.isSkipped {
				t.Fatalf("%s, %v: got %+v", product, q, m.routes[len(m.routes)-1])
			}
		}
	}
}
