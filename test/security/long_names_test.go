package security_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	natsserver "github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestBacklogWithManyLongNames stores so many subjects that a list of all of them would make NATS close the connection.
// The acked messages of other topics must still be deleted. To save time, the test uses max_pending and names of a
// tenth of their usual limits.
func TestBacklogWithManyLongNames(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const backlog = 22_000
		ns := natstest.Start(t, &natsserver.Options{Host: "127.0.0.1", Port: -1, JetStream: true, JetStreamMaxStore: 1 << 40, MaxPending: 64 << 20 / 10})
		url := "nats://" + natstest.Address(ns)
		configure := func(c *connector.Config) {
			c.NATS.URL, c.Destinations.DurableTopics = url, []string{"/topic/t/>"}
			c.Destinations.Subjects.Topic = "topic." // With a prefix, the check of the streams lists the subjects too.
		}
		s := rig.Start(t, configure)
		c := rig.Connect(t, s.ListenerAddr("tcp"))
		c.Subscribe("eve", "/topic/t.eve.>", "durable", "true")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "eve")
		for i := range backlog {
			c.Publish(fmt.Sprint("/topic/t.eve.", i, strings.Repeat("<", 50)), "")
		}
		ann := rig.Connect(t, s.ListenerAddr("tcp"))
		ann.Subscribe("ann", "/topic/t.ann", "durable", "true")
		c.PublishWithReceipt("/topic/t.ann", "acked")
		ann.ExpectMessage("acked")
		rig.Start(t, configure) // A node checks the streams when it starts.
		time.Sleep(12 * time.Second)

		_, js := natstest.Connect(t, url)
		stream, err := js.Stream(t.Context(), "DURABLE_TOPICS")
		if err != nil {
			t.Fatal(err)
		}
		if got := stream.CachedInfo().State.Msgs; got != backlog {
			t.Errorf("%d messages are stored, want %d", got, backlog)
		}
		if n := ns.NumSlowConsumers(); n > 0 {
			t.Errorf("NATS has closed %d connections", n)
		}
	})
}

// TestUnlistedTopicsAreDeleted hides acked topics behind a backlog that fills the list of subjects. Their subscription
// overlaps that backlog, so only a random sample can find them.
func TestUnlistedTopicsAreDeleted(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const backlog = 10_000
		ns := natstest.Start(t, &natsserver.Options{Host: "127.0.0.1", Port: -1, JetStream: true, JetStreamMaxStore: 1 << 40})
		url := "nats://" + natstest.Address(ns)
		s := rig.Start(t, func(c *connector.Config) { c.NATS.URL, c.Destinations.DurableTopics = url, []string{"/topic/t/>"} })
		c, reader := rig.Connect(t, s.ListenerAddr("tcp")), rig.Connect(t, s.ListenerAddr("tcp"))
		c.Subscribe("eve", "/topic/t.eve.>", "durable", "true")
		c.SendWithReceipt("UNSUBSCRIBE", "id", "eve")
		for i := range backlog {
			c.Publish(fmt.Sprint("/topic/t.eve.", i), "")
		}
		c.PublishWithReceipt("/topic/t.eve.last", "")
		reader.Subscribe("all", "/topic/t.>", "durable", "true")
		for i := range backlog {
			c.Publish(fmt.Sprint("/topic/t.ann.a.b.c.", i), "")
		}
		for range backlog {
			reader.ExpectMessage("")
		}
		_, js := natstest.Connect(t, url)
		for range 100 {
			time.Sleep(5 * time.Second)
			if stream, err := js.Stream(t.Context(), "DURABLE_TOPICS"); err == nil && stream.CachedInfo().State.Msgs == backlog+1 {
				return
			}
		}
		t.Error("the store does not hold exactly the backlog")
	})
}

func TestDurableNameIsLimitedDespiteSettings(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, func(c *connector.Config) { c.Limits.ID = 1 << 20 })
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	c.SendFrame(rig.Subscribe("s", "/topic/a", "durable-subscription-name", strings.Repeat("<", 16<<10+1), "receipt", "r"))
	c.ExpectError("at most 16384 bytes")
}
