package bridge_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
)

// TestOldStoresAreNamed: what an earlier version kept of a stored topic is in another stream, and is named; what is sent there
// afterwards is not.
func TestOldStoresAreNamed(t *testing.T) {
	srv := startNATS(t)
	newNode(t, srv, nil).stored("/topic-store/news/eu", "old")
	for topic, want := range map[string]int{"news.>": 1, "other.>": 0} {
		log := &logged{}
		g := newNode(t, srv, func(cfg *bridge.Config) { cfg.Logger, cfg.Store.Topics = log.logger(), []string{topic} })
		if err := g.WarnOfOldStores(t.Context()); err != nil {
			t.Fatal(err)
		}
		if got := strings.Count(log.String(), "stomp.store.news"); got != want {
			t.Errorf("%s: %d warnings, want %d:\n%s", topic, got, want, log)
		}
		g.end()
	}
	g := newNode(t, srv, nil)
	if _, err := g.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "natstomp_delay", Subjects: []string{"_natstomp.delay.>"}}); err != nil {
		t.Fatal(err)
	}
	if _, err := g.js.Publish(t.Context(), "_natstomp.delay.x", nil); err != nil {
		t.Fatal(err)
	}
	log := &logged{}
	if err := newNode(t, srv, func(cfg *bridge.Config) { cfg.Logger = log.logger() }).WarnOfOldStores(t.Context()); err != nil || !strings.Contains(log.String(), "stream=natstomp_delay messages=1") {
		t.Errorf("delayed messages: got %v, %q, want a warning that names their stream", err, log)
	}
	if err := g.js.DeleteStream(t.Context(), "natstomp_delay"); err != nil {
		t.Fatal(err)
	}
	if err := g.js.DeleteStream(t.Context(), "STORE"); err != nil {
		t.Fatal(err)
	}
	log = &logged{}
	g = newNode(t, srv, func(cfg *bridge.Config) { cfg.Logger, cfg.Store.Topics = log.logger(), []string{"news.>"} })
	g.stored("/topic-store/news/eu", "new")
	if err := g.WarnOfOldStores(t.Context()); err != nil || log.String() != "" {
		t.Errorf("what came later: got %v, %q, want no warning", err, log)
	}
}
