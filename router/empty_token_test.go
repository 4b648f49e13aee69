package router_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router"
)

// TestEmptyTokensCountTowardsLength checks that the longest name with empty tokens has a dead-letter queue and can
// still be parsed from its channel. Channels are parsed at startup.
func TestEmptyTokensCountTowardsLength(t *testing.T) {
	r := newRouter(t, nil)
	name := strings.Repeat("a", 512-10*len(".%00")) + strings.Repeat(".", 10)
	route, err := r.Parse("/queue/"+name, router.Send)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := r.ParseQueueName(route.Channel); err != nil || got != route {
		t.Errorf("ParseQueueName: got %+v, %v, want %+v", got, err, route)
	}
	dlq, _, ok := r.DeadLetterQueue(route, route.Subject)
	if got, err := r.Parse("/queue/dlq."+name, router.Subscribe); !ok || err != nil || got != dlq {
		t.Errorf("got %+v, %v, want the dead-letter queue %+v", got, err, dlq)
	}
	for _, prefix := range []string{"/queue/a", "/queue/dlq.a", "/topic/dlq."} {
		if _, err := r.Parse(prefix+name, router.Send); err == nil || !strings.Contains(err.Error(), "too long") {
			t.Errorf("%s: got %v, want an error about the length", prefix, err)
		}
	}
}
