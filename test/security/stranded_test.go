package security_test

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// strandedWarnings waits for the next check, and returns the texts that an administrator sees.
func (s *consoleServer) strandedWarnings() (texts []string) {
	time.Sleep(11 * time.Second)
	var overview adminapi.Overview
	s.getJSON("root", "/api/v1/overview", &overview)
	for _, w := range overview.Warnings {
		if w.Kind == "stranded_subscription" {
			texts = append(texts, w.Text)
		}
	}
	return texts
}

// leaveSubscription creates a subscription to a topic, and disconnects. If hasBacklog is true, it sends a message too.
func leaveSubscription(c *rig.Client, topic string, hasBacklog bool, headerPairs ...string) {
	c.Subscribe("billing", topic, headerPairs...)
	c.SendWithReceipt("UNSUBSCRIBE", "id", "billing")
	if bubble.Settle(); hasBacklog {
		c.PublishWithReceipt(topic, "waiting")
	}
	c.SendWithReceipt("DISCONNECT")
	bubble.Settle()
}

// TestLoginsStrandSubscription turns logins on for a client that has a backlog.
func TestLoginsStrandSubscription(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		dir, named := natstest.StoreDir(t), []string{"activemq.subscriptionName", "billing"}
		inDir := func(cfg *connector.Config) { cfg.NATS.Embedded.StoreDir = dir }
		open := rig.Start(t, inDir)
		leaveSubscription(rig.Connect(t, open.ListenerAddr("tcp"), "client-id", "app"), "/topic/shop.a", true, named...)
		open.Stop()
		s := startConsoleServer(t, shopPolicy, inDir)
		leaveSubscription(s.connect("svc", "client-id", "app"), "/topic/shop.a", false, named...)
		leaveSubscription(s.connect("ann", "client-id", "third"), "/topic/shop.a", false, named...)
		got := s.strandedWarnings()
		if len(got) != 1 {
			t.Fatalf("got %q, want one warning", got)
		}
		expectTexts(t, got[0], `"billing" to "/topic/shop.a" of "app" has 1 messages`, `of "svc"`)
		if text := s.expectStatus(http.StatusOK, "rival-bob", "GET /api/v1/overview", ""); strings.Contains(text, "billing") {
			t.Errorf("another team sees the warning: %s", text)
		}
	})
}

func TestOtherNamingStrandsSubscription(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startConsoleServer(t, shopPolicy, nil)
		leaveSubscription(s.connect("svc"), "/topic/shop.a", true, "activemq.subscriptionName", "billing")
		leaveSubscription(s.connect("svc"), "/topic/shop.a", false, "durable", "true")
		if got := s.strandedWarnings(); len(got) != 1 {
			t.Errorf("got %q, want one warning", got)
		}
	})
}

// TestRenamedUserStrandsSubscription checks which subscriptions of the same name cause a warning, and what ends it.
func TestRenamedUserStrandsSubscription(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startConsoleServer(t, shopPolicy+"p, role:shop, *, @team.>, *, allow\n", func(cfg *connector.Config) { cfg.Destinations.Hosts = []string{"team"} })
		byID, named := []string{"durable", "true"}, []string{"durable-subscription-name", "n"}
		stranded := map[string][]string{
			"/topic/shop.id": byID, "/topic/shop.shared": named, "/topic/shop.queue": {"durable", "true", "x-queue-name", "q"},
			"/topic-store/shop.stored": {"durable-subscription-name", "stored"},
		}
		for topic, headers := range stranded {
			leaveSubscription(s.connect("svc"), topic, true, headers...)
			leaveSubscription(s.connect("ann"), topic, false, headers...)
		}
		leaveSubscription(s.connect("svc"), "/topic/shop.drained", false, byID...)
		leaveSubscription(s.connect("ann"), "/topic/shop.drained", true, byID...)
		for _, user := range []string{"svc", "ann", "root"} {
			leaveSubscription(s.connect(user), "/topic/shop.each", true, byID...)
		}
		leaveSubscription(s.connect("svc", "client-id", "a"), "/topic/shop.apps", true, named...)
		leaveSubscription(s.connect("ann", "client-id", "b"), "/topic/shop.apps", true, named...)
		leaveSubscription(s.connect("svc"), "/topic/shop.hosts", true, byID...)
		leaveSubscription(s.connect("ann", "host", "team"), "/topic/shop.hosts", true, byID...)

		got := s.strandedWarnings()
		for topic, headers := range stranded {
			if len(got) != len(stranded) || !slices.ContainsFunc(got, func(text string) bool { return strings.Contains(text, topic+`" of "svc"`) }) {
				t.Fatalf("got %q, want %d warnings, with one for %s", got, len(stranded), topic)
			}
			c := s.connect("svc")
			c.SendFrame(rig.Subscribe("billing", topic, headers...))
			c.ExpectMessage("waiting")
			c.SendWithReceipt("DISCONNECT")
		}
		if got := s.strandedWarnings(); len(got) > 0 {
			t.Errorf("got %q after the backlogs were consumed", got)
		}
	})
}
