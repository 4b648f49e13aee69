package router_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector/config"
)

func TestMisspelledQueuePrefix(t *testing.T) {
	byDefault := newRouter(t, func(*config.Destinations) {})
	explicit := newRouter(t, withDefaultPattern("events"))
	for _, destination := range []string{
		"/Queue/a", "/QUEUES/a", "Queue/a", "/qeue/a", "/qeuue/a", "/queuee/a", "/quene/a", "/ueue/a", "/queu/a", "/queue.a",
	} {
		_, err := byDefault.Parse(destination, send)
		if err == nil || byDefault.CheckNearMiss(destination) == nil {
			t.Errorf("%s is accepted by default", destination)
		}
		if _, err := explicit.Parse(destination, send); err != nil || explicit.CheckNearMiss(destination) != nil {
			t.Errorf("%s is refused although destinations.default_pattern is set", destination)
		}
	}
	for _, destination := range []string{
		"/quote/a", "/quest/a", "/queen/a", "/queued/a", "/Query/a", "/deque/a", "/q/a", "/topik/a", "/topic/Queue/a", "Queue",
	} {
		if _, err := byDefault.Parse(destination, send); err != nil || byDefault.CheckNearMiss(destination) != nil {
			t.Errorf("%s is refused by default", destination)
		}
	}
}

func TestConfiguredPrefixIsNoMisspelling(t *testing.T) {
	r := newRouter(t, func(c *config.Destinations) {
		c.Bindings = []config.Binding{{Destination: "/queue1/", Subject: "one"}}
		c.StoredTopics = []string{"/topic/Queue/>"}
	})
	for destination, isAccepted := range map[string]bool{"/queue1/a": true, "/Queue/a": true, "/queue2/a": false} {
		if _, err := r.Parse(destination, send); (err == nil) != isAccepted {
			t.Errorf("Parse(%q) returned %v", destination, err)
		}
	}
}
