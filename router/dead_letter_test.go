package router_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// TestDeadLetterQueue checks that the dead-letter queue is named after the destination that clients use, and that
// clients can subscribe to it.
func TestDeadLetterQueue(t *testing.T) {
	c := config.DefaultDestinations()
	c.Subjects.Topic = "topic."
	c.Bindings = []router.Binding{{Destination: "/topic-store/bound/", Subject: "elsewhere", Stream: "S"}}
	r, err := router.New(c)
	if err != nil {
		t.Fatal(err)
	}
	longName, spacedName := strings.Repeat("a", 512), "a"+strings.Repeat(" ", 338)+"a"
	for _, tt := range []struct{ source, subject, want string }{
		{"/queue/a/b", "stomp.queue.a.b", "dlq.a.b"},
		{longName, "", "dlq." + longName},
		{"/topic/" + spacedName, "", "dlq." + spacedName},
		{"/topic/dlq/a" + strings.Repeat("/a", 30), "", "dlq.dlq.a" + strings.Repeat(".a", 30)},
		{"/topic/a/*", "topic.a.b%20c", "dlq.a.b c"},
		{"/topic-store/bound/>", "elsewhere.a", "dlq.bound.a"},
		{"/exchange/logs/#", "stomp.exchange.logs.a", "dlq.stomp.exchange.logs.a"},
		{"/topic/a/>", "topic.a.#.b,c?.d*", "dlq.a._.b%2Cc%3F.d_"},
		{"/exchange/x/#", "stomp.exchange.x." + strings.Repeat("é", 256), "dlq.stomp.exchange.x." + strings.Repeat("é", 247)},
	} {
		source, err := r.Parse(tt.source, router.Subscribe)
		if err != nil {
			t.Fatal(err)
		}
		queue, _, ok := r.DeadLetterQueue(source, tt.subject)
		if !ok || queue.Channel != tt.want {
			t.Errorf("%s: got %q, %t, want %q", tt.source, queue.Channel, ok, tt.want)
		}
		if parsed, _ := checkParse(t, r, c, "/queue/"+tt.want, router.Subscribe); parsed != queue {
			t.Errorf("%s: a client reaches %+v, want %+v", tt.source, parsed, queue)
		}
	}
	for _, destination := range []string{
		"/queue/dlq/a" + longName, "/topic/dlq/" + longName, "/queue/dlqx/" + longName,
		"/queue/dlq/dlq" + strings.Repeat("/a", 32), "/topic/dlq" + strings.Repeat("/a", 32),
	} {
		if _, ok := checkParse(t, r, c, destination, router.Subscribe); ok {
			t.Errorf("%s: got a route, want an error", destination)
		}
	}
}
