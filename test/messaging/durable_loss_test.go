package messaging_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestSubscriptionBehindRetention checks that only the subscription that misses messages causes a warning.
func TestSubscriptionBehindRetention(t *testing.T) {
	t.Parallel()
	for _, limit := range []string{"max_age", "max_messages", "max_messages and resume", "max_age at restart"} {
		t.Run(limit, bubble.Wrap(func(t *testing.T) {
			d := deployDurableStore(t, single, func(c *connector.Config) {
				c.Destinations.StoredTopics = []string{"/topic/s/>"}
				switch limit {
				case "max_age":
					c.Store.MaxAge = 3 * time.Second
				case "max_messages", "max_messages and resume":
					c.Store.MaxMessages = 5
				}
			})
			d.send("eve", 1, 1, "/topic/s/other")
			d.leaveSubscriptions("eve", "/topic/s/a")
			c, size := d.connect("alice"), 10
			c.Subscribe("prompt", "/topic/s/a", "durable", "true")
			if limit != "max_age at restart" {
				c.Subscribe("quiet", "/topic/s/quiet", "durable", "true")
			}
			for i := range 20 {
				c.Publish("/topic/s/a", paddedNumber(i, size))
				c.ExpectMessage(paddedNumber(i, size))
			}
			switch limit {
			case "max_messages and resume":
				c = d.connect("eve")
				subscribeDurably(c, "0", "/topic/s/a")
				for string(c.ExpectFrame("MESSAGE").Body) != paddedNumber(19, size) {
					continue
				}
			case "max_age at restart":
				time.Sleep(11 * time.Second)
				d.awaitWarnings("subscription_behind", 0)
				d.nodes[0].cfg.Store.MaxAge = 3 * time.Second
				d.nodes[0].restartAndConfirm()
			}
			time.Sleep(10 * time.Second)
			if w := d.awaitWarnings("subscription_behind", 1)[0]; !strings.Contains(w.Text, `"0" to "/topic/s.a"`) {
				t.Errorf("got %q", w.Text)
			}
		}))
	}
}

func TestRequestedDeletionsAreLogged(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		d := deployDurableStore(t, single, nil)
		d.leaveSubscriptions("eve", "/topic/a", "/topic/b")
		c := d.connect("eve")
		c.Subscribe("expiring", "/topic/b", "durable", "true", "x-expires", "12000")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "expiring")
		c.PublishWithReceipt("/topic/a", "x", "expiration", "12000")
		c.PublishWithReceipt("/topic/b", "x")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "1")
		time.Sleep(31 * time.Second)
		for _, want := range []string{`subscription expired.*"0","messages":1`, `is gone.*"expiring","messages":1`, `deleted by its client.*"name":"1"`} {
			if got := regexp.MustCompile(want).FindAllString(d.nodes[0].Log.String(), -1); len(got) != 1 {
				t.Errorf("got %q, want one record with %s", got, want)
			}
		}
	})
}

// TestParentBacklogSurvivesOtherConsumer lets a user join a queue who may not read some of its messages.
func TestParentBacklogSurvivesOtherConsumer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const queue = consumerQueue + ".>"
		d := deployDurableStore(t, single, func(c *connector.Config) {
			c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\np, eve, events, VirtualTopic.a, read, deny\n")
		})
		d.leaveSubscriptions("alice", queue)
		d.send("alice", 3, 10, virtualTopic)
		d.connect("eve").ExpectRefusal(rig.Subscribe("0", queue), "messages of the parent topic")
		d.expectAll("alice", "0", queue, 3, 10)
		time.Sleep(time.Second)
		d.leaveSubscriptions("eve", queue)
	})
}
