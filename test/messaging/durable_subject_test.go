package messaging_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const changedSubjectError = "its destination now has another NATS subject"

// keptSubscription is a durable subscription, and the destination that feeds it.
type keptSubscription struct {
	source    string
	subscribe stompclient.Frame
}

// topicSubscriptions returns a durable subscription of each kind whose subject starts with the prefix of topics.
func topicSubscriptions() []keptSubscription {
	return []keptSubscription{
		{"/topic/t/activemq", rig.Subscribe("0", "/topic/t/activemq", "activemq.subscriptionName", "activemq")},
		{"/topic/t/name", rig.Subscribe("0", "/topic/t/name", "durable-subscription-name", "name")},
		{"/topic/t/queue", rig.Subscribe("0", "/topic/t/queue", "x-queue-name", "queue", "durable", "true")},
		{"/topic/t/id", rig.Subscribe("0", "/topic/t/id", "durable", "true")},
		{"/topic/t/all/a", rig.Subscribe("0", "/topic/t/all/>", "activemq.subscriptionName", "wildcard")},
		{"/topic/t/stored", rig.Subscribe("0", "/topic/t/stored", "activemq.subscriptionName", "stored")},
		{"/topic/VirtualTopic.a", rig.Subscribe("0", "/queue/Consumer.c.VirtualTopic.a")},
	}
}

// leaveBacklogs creates the subscriptions, and stores one message for each.
func (n *node) leaveBacklogs(subscriptions ...keptSubscription) {
	n.t.Helper()
	for _, s := range subscriptions {
		c := n.connect()
		c.SendFrameWithReceipt(s.subscribe)
		c.SendWithReceipt("DISCONNECT")
		n.send(s.source, s.source)
	}
}

// expectBacklogs checks that each subscription receives the message of leaveBacklogs, and then a new one.
func (n *node) expectBacklogs(subscriptions ...keptSubscription) {
	n.t.Helper()
	for _, s := range subscriptions {
		c := n.connect()
		c.SendFrame(s.subscribe)
		c.ExpectMessage(s.source)
		n.send(s.source, "new")
		c.ExpectMessage("new")
	}
}

// TestChangedSubjectKeepsBacklog repeats each kind of SUBSCRIBE after its destination has been given another subject.
// No subscription may start empty or be replaced, and the old settings must bring the backlogs back.
func TestChangedSubjectKeepsBacklog(t *testing.T) {
	t.Parallel()
	bindings := []connector.Binding{
		{Destination: "/topic/t/", Subject: "bound.t"},
		{Destination: "/topic/VirtualTopic/", Subject: "bound.virtual"},
	}
	for _, tt := range []struct {
		name, oldPrefix, newPrefix string
		newBindings                []connector.Binding
		kind                       deploymentKind
	}{
		{"added prefix", "", "topic.", nil, single},
		{"removed prefix", "topic.", "", nil, single},
		{"changed prefix", "old.", "new.", nil, single},
		{"added binding", "", "", bindings, single},
		{"added prefix on external NATS", "", "topic.", nil, external},
	} {
		t.Run(tt.name, bubble.Wrap(func(t *testing.T) {
			n := deploy(t, tt.kind, func(c *connector.Config) {
				c.Destinations.Subjects.Topic = tt.oldPrefix
				c.Destinations.StoredTopics = []string{"/topic/t/stored"}
				c.Destinations.DurableTopics = []string{"/topic/>"}
			}).nodes[0]
			subscriptions := append(topicSubscriptions(),
				keptSubscription{"/topic-store/a", rig.Subscribe("0", "/topic-store/a", "activemq.subscriptionName", "store")},
				keptSubscription{"/topic-store/b", rig.Subscribe("0", "/topic-store/b", "durable", "true")})
			n.leaveBacklogs(subscriptions...)

			oldSettings := n.cfg.Destinations
			n.cfg.Destinations.Subjects.Topic = tt.newPrefix
			n.cfg.Destinations.Subjects.Store = "new-store."
			n.cfg.Destinations.Bindings = tt.newBindings
			n.restart()
			for _, s := range subscriptions {
				n.connect().ExpectRefusal(s.subscribe, changedSubjectError)
			}
			time.Sleep(time.Minute) // The periodic cleanups must delete nothing.

			n.cfg.Destinations = oldSettings
			n.restart()
			n.expectBacklogs(subscriptions...)
		}))
	}
}

// TestChangedSubjectInBoundStream changes the subject of a topic within a stream that natstomp does not manage.
func TestChangedSubjectInBoundStream(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const topic = "/topic/plant/a%2Fb"
		prefixBinding := connector.Binding{Destination: "/topic/plant/", Subject: "plant", Stream: "PLANT"}
		bothBindings := []connector.Binding{prefixBinding, {Destination: topic, Subject: "plant.a%2Fb", Stream: "PLANT"}}
		n := deploy(t, single, func(c *connector.Config) { c.Destinations.Bindings = bothBindings }).nodes[0]
		if _, err := n.js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "PLANT", Subjects: []string{"plant.>"}}); err != nil {
			t.Fatal(err)
		}
		s := keptSubscription{topic, rig.Subscribe("0", topic, "activemq.subscriptionName", "a")}
		n.leaveBacklogs(s)

		n.cfg.Destinations.Bindings = []connector.Binding{prefixBinding} // The subject becomes plant.a/b.
		n.restart()
		n.connect().ExpectRefusal(s.subscribe, changedSubjectError)

		n.cfg.Destinations.Bindings = bothBindings
		n.restart()
		n.expectBacklogs(s)
	})
}

// TestChangedSubjectOfParentTopic gives another subject only to the parent topic of a wildcard subscription.
func TestChangedSubjectOfParentTopic(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := deploy(t, single).nodes[0]
		s := keptSubscription{"/topic/a", rig.Subscribe("0", "/topic/a/>", "activemq.subscriptionName", "a")}
		n.leaveBacklogs(s)

		n.cfg.Destinations.Subjects.Topic = "topic."
		n.cfg.Destinations.Bindings = []connector.Binding{{Destination: "/topic/a/", Subject: "a"}}
		n.restart()
		n.connect().ExpectRefusal(s.subscribe, changedSubjectError)

		n.cfg.Destinations.Bindings = append(n.cfg.Destinations.Bindings, connector.Binding{Destination: "/topic/a", Subject: "a"})
		n.restart()
		n.expectBacklogs(s)
	})
}

// TestBindingsKeepBacklogsUnderNewPrefix follows the advice of the error for a binding that bypasses the policy.
func TestBindingsKeepBacklogsUnderNewPrefix(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := deploy(t, single, func(c *connector.Config) {
			c.Destinations.StoredTopics = []string{"/topic/t/stored"}
			c.Destinations.Bindings = []connector.Binding{{Destination: "/query/stock", Subject: "inventory.get"}}
		}).nodes[0]
		n.leaveBacklogs(topicSubscriptions()...)

		n.cfg.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\n")
		const advice = "{destination: /topic/a, subject: a} and {destination: /topic/a/, subject: a}"
		if err := n.cfg.Validate(); err == nil || !strings.Contains(err.Error(), advice) {
			t.Fatalf("got %v, want the advice %s", err, advice)
		}
		n.cfg.Destinations.Subjects.Topic = "topic."
		for _, name := range []string{"t", "VirtualTopic"} {
			n.cfg.Destinations.Bindings = append(n.cfg.Destinations.Bindings,
				connector.Binding{Destination: "/topic/" + name, Subject: name},
				connector.Binding{Destination: "/topic/" + name + "/", Subject: name})
		}
		n.restart()
		n.expectBacklogs(topicSubscriptions()...)
	})
}
